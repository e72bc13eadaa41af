// Package wal is a node's shared log: a write-ahead log (WAL) that lets all streams share one sync.
//
// A stream writes its chunks to its own segment file, and gives this log a copy. One write and one
// sync then make the copies of all waiting streams durable. The segment files are synced later.
//
//	Append ─▶ batch ─▶ current file ─ full ─▶ older file ─▶ write-back ─▶ empty file
//	                        ▲                                                 │
//	                        └─────────────────────────────────────────────────┘
//
// A batch is written as whole pages, so it never waits for a read.
//
// A record leaves the log only through a write-back: the owner writes its bytes again, and syncs
// them. So nothing depends on what the page cache has done with the first write. A checkpoint
// writes back the older file, Release one stream, and a start or stop all of them. busy.go
// keeps each write-back small. The records that a start can't write back wait in retained WAL
// files; see Waiting. erase.go removes the bytes of old records.
//
// The package does not know what a segment is. segstore/FORMAT.md describes the bytes, and argues
// each crash state.
//
// Read first: Log, Record, writeback.go.
package wal
