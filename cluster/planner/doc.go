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
//   - Planner knows which streams need attention. NextSteps says what they need (steps.go), and
//     Elections remembers the answers to those steps. handovers.go and disks.go move leaders, and
//     replica_removal.go empties the nodes that leave.
//   - Planner.Balance adds the handovers that spread leaders evenly (leader_balancer.go).
//   - Reconcile gives each stream its wanted replicas (reconcile.go), and Reconciler times the
//     nodes for it (reconcile_timers.go). Reconcile also plans the rebalancing of replicas
//     (rebalance.go), by the measure in scale.go.
//
// On every node:
//
//   - Proposals turns what the replicas ask for into commands.
//   - Roster decides which replicas should run, and fence.go encodes the requests to them.
//   - BalanceLeaders (leader_plan.go) and BalanceReplicas plan the moves that an operator asks for.
//
// Read first: NextSteps (steps.go), then Planner (planner.go).
package planner
