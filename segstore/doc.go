// Package segstore keeps a node's logs on disk.
//
// A Store is one node's data directory: the streams' logs, the journal and the quarantine. A
// Log is one replica's log. It appends chunks to segment files, syncs them in groups, seals
// full segments, and recovers after a crash. A Reader walks a log's user chunks in order,
// from memory at the tail and from the files elsewhere.
//
//	Append ─▶ active segment ─▶ Sync ─▶ durable tail
//	   │            │ roll: footer, sealed record
//	   ▼            ▼
//	chunk cache   sealed segments ◀── MANIFEST names them
//	   └──────┬─────┘
//	        Reader ─▶ View: bytes, or a section of a file to send
//
// A Log knows nothing of leaders, followers or clients. Its owner tells it what is
// committed, and it never cuts that off. It never trusts a sync after a failed one. It never
// drops data silently: unreadable bytes are either a torn last write or reported damage.
// FORMAT.md describes the bytes and argues why a crash in each operation is harmless. Rules
// such as C3 are in replication/PROTOCOL.md, and invariants such as I18 in
// integration/INVARIANTS.md.
//
// One goroutine at a time calls a Log's mutators (Append, Sync, Truncate, …);
// Readers, Tail, Durable and Stats may be used from anywhere.
//
// Each Log has three parts for its upkeep: Retention, Compaction and Integrity. The
// Compactor and the Scrubber schedule that work across all logs of a store. Read Store, Log
// and Reader first, then recover.go.
package segstore
