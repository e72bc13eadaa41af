// Package election runs the elections that give every stream a leader, at its creation and on failover,
// and looks after its replicas.
//
// The Coordinator runs on the raft leader. It has the loop, the timers and the calls to replicas
// and raft, and lets callers wait for a leader. It also measures the replicas (sizes.go).
// Package planner decides its rounds, and
// replication/protocol/elect.go decides which replica wins.
//
// Events that arrive during a round wait for the next one. So rounds grow with the load, and a
// single event is handled at once.
//
// Read first: Coordinator (coordinator.go), then term.round (term.go).
package election
