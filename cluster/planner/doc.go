// Package planner decides what an event or an answer means for the coordinator's next round.
//
// A Planner knows which streams need attention. It asks catalog.NextSteps what they need, and
// interprets the answers to those steps. It is pure: package election and the simulator both
// drive it, and differ only in how they wait and deliver.
//
//	events, answers ──► Planner ──► Round ──► fences, installations, handovers ──► replicas
//	                                  └─────► Commands ──► raft
//
// Balance adds the handovers that spread leaders evenly over the nodes. A Reconciler adds the
// commands that give each stream its wanted replicas.
//
// fence.go encodes the requests to replicas and their answers. On the receiving node, a Roster
// decides which replicas should run.
package planner
