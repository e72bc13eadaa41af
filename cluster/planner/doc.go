// Package planner decides where replicas and leaders go, and what each stream needs next.
//
// It is pure: it reads the catalog, and returns steps and commands as values. Package election and
// the simulator both carry them out, and differ only in how they wait and deliver.
//
//	events, answers ──► Planner ──► Round ──► fences, installations, handovers ──► replicas
//	                                  └─────► Commands ──► raft
//
// On the leader of the metadata:
//
//   - Placer chooses the nodes of a new stream (place.go).
//   - Planner knows which streams need attention. NextSteps says what they need (steps.go,
//     moves.go, disks.go), and Elections remembers the answers to those steps.
//   - Planner.Balance adds the handovers that spread leaders evenly (balancer.go).
//   - Reconcile gives each stream its wanted replicas, and Reconciler times the nodes for it.
//     It also evens out the nodes (evener.go). scale.go has the measure for that, which rests on Sizes.
//
// On every node:
//
//   - Proposals turns what the replicas ask for into commands.
//   - Roster decides which replicas should run, and fence.go encodes the requests to them.
//   - BalanceLeaders and BalanceReplicas plan the moves that an operator asks for.
//
// Read first: NextSteps (steps.go), then Planner (planner.go).
package planner
