// Package raftstore keeps the metadata's raft log and snapshots on disk, and checks them.
//
// The log and the votes are in one bbolt file, and snapshots are in a folder beside it. In data
// format 3, the newest entries wait in a small file that needs fewer syncs (recent.go).
// Open checks all of them, because with a corrupt file raft would silently start with less data,
// or crash. FailStop blocks all writes after a failed one.
//
// The package knows nothing of what the entries mean. Read Store first, then FailStop.
package raftstore
