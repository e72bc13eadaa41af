// Package journal stores what a node's replicas must remember apart from their chunks.
//
// The journal holds each replica's promise (the lowest leader epoch that it accepts), known commit
// and durable mark (its highest synced LSN), and whether the replica is non-voting. It holds no
// messages. segstore/FORMAT.md describes the file.
//
// Read first: Journal, StreamState.
package journal
