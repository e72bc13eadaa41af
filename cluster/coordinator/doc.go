// Package coordinator runs the elections that give every stream a leader, and looks after its
// replicas.
//
// The coordinator runs on the raft leader. Package planner makes its decisions. This package adds
// the loop, the timers and the calls to replicas and raft, and lets callers wait for a leader.
//
// Events that arrive during a round wait for the next one. So rounds grow with the load, and a
// single event is handled at once.
//
// Read first: Coordinator (coordinator.go), then term.round (term.go).
package coordinator
