// Package segstore keeps a node's logs on disk.
//
// A Store is one node's data directory: the streams' logs, the journal, the shared write-ahead log
// (WAL, package wal) and the quarantine. A Log is one replica's log. It appends chunks to segment
// files, syncs them in groups, seals full segments, and recovers after a crash. A Reader walks a log's
// user chunks in order, from memory at the tail and from the files elsewhere.
//
//	Append ─▶ active segment ─▶ Sync, of the segment or of the shared log ─▶ durable tail
//	   │            │ roll: footer, sealed record
//	   ▼            ▼
//	chunk cache   sealed segments ◀── MANIFEST names them
//	   └──────┬─────┘
//	        Reader ─▶ View: bytes, or a section of a file to send
//
// A Log knows nothing of leaders, followers or clients. Its owner tells it what is committed, and it
// never truncates that. It never trusts a sync after a failed one. It never drops data silently:
// unreadable bytes are either a torn last write or reported as damage (corruption). FORMAT.md
// describes the bytes and argues why a crash in each operation is harmless. Rules such as C3 are in
// replication/PROTOCOL.md, and invariants such as I18 in integration/INVARIANTS.md.
//
// One goroutine at a time calls a Log's mutators (Append, Sync, Truncate, …);
// Readers, Tail, Durable and Stats may be used from anywhere.
//
// A Log consists of parts, which newLog connects. Each uses only parts in the rows below its own,
// and none points back to the Log or the Store. The Store hears from them through a few callbacks.
//
//	Cleaner                                   compaction by key
//	Retention, CompactionPlanner, Integrity   the upkeep: what to drop, rewrite and repair
//	writer, Reader                            chunks go in and become durable; chunks come out
//	segmentList                               which segments there are, and the truncation lock
//	progress                                  tail, durable tail, commit and failure, and their lock
//	folder, logCache, loader                  the files, the newest chunks in memory, and the page cache
//
// The Compactor and the Scrubber schedule the upkeep across all logs of a store.
//
// A file's name begins with its subject. In reading order:
//
//   - store, log, errors: the data directory, and one replica's log. Read Store, Log and Reader first.
//   - chunk, append, sync, wal: how chunks go in and become durable.
//   - segment: the files of a log.
//   - reader: how chunks come out.
//   - times: the search by the records' own timestamps, and its index.
//   - recover, truncate: opening a log after a crash, and cutting off its end.
//   - retention, compact: dropping old messages and outdated tracking data.
//   - clean: dropping the messages that later ones with the same key replace.
//   - integrity: finding and repairing damage.
package segstore
