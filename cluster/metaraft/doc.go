// Package metaraft brings each command to the catalog of every node, by raft.
//
// It runs hashicorp/raft with catalog.State as the state machine, and carries calls from any
// node to the raft leader. It does not decide who is a member or who leads a stream.
//
//	Propose ──► Call ──► leader ──► raft ──► machine ──► View, Subscribe
//
// Read first: Raft (raft.go), Register (calls.go), machine (machine.go).
//
// Invariants:
//
//   - View never goes back. It shows a change before subscribers hear of it, and before the
//     call that made it returns, on whichever node that call was made.
//   - After one failed write the store is never written again, because the state on disk is
//     unknown. Only a write to a full disk waits for space instead.
//   - An unknown command makes the metadata fail. No later command is applied.
package metaraft
