// Package replication runs the replicas of a node.
//
// A Node holds one Replica for each of its streams. Package protocol, a pure state machine, decides
// what a replica does. This package carries the decisions out: it writes and syncs the log, saves
// promised epochs and confirms batches. A stream with replication factor 1 takes the same path as
// one with three, because it is its own quorum.
//
//	Publish ─▶ inbox ─▶ iteration: assemble chunk ─▶ protocol.Step ─▶ log.Append ─▶ log.Sync
//	                      ▲                                                             │ (Syncer)
//	                      └──────────────── inbox ◀───────────── durable tail ◀─────────┘
//	                      │
//	                      └─▶ protocol.Step ─▶ commit ─▶ Sink, watchers
//
// A replica changes only in an iteration of its event loop: one pass over the work
// in its inbox. A pool of workers runs the iterations, one at a time for each replica.
// An idle replica has no goroutine, timer or buffer.
//
// Read Replica.Iterate first. It calls these parts, each of which has its own state:
//
//	core           steps the protocol and writes the log, for all other parts
//	retainer       deletes old messages
//	cleaning       starts the rounds of compaction by key
//	damage         decides whether a damaged replica still counts
//	usage          knows which consumer names are in use
//	pacing         writes stored offsets, and the snapshots that start segments
//	assembly       turns batches into chunks and confirms them
//	editor         applies operators' changes to offsets and sequences
//	requests       answers the coordinator and sequence queries
//	offsetCommits  writes the offsets whose clients wait
//	peers          sends and receives frames
//	tombstones     keeps those that a follower or a mirror has yet to copy
//	lifecycle      starts, restarts and closes the replica
//
// A file's name begins with its subject. In reading order:
//
//   - node, replica, errors: the replicas of a node, and the event loop of one.
//   - publish, publisher: from a batch to its confirm, and de-duplication.
//   - offsets: stored offsets.
//   - transport, followers, election: the other replicas, and the change of a leader.
//   - retention, compaction, cleaning, tiered: what leaves the log.
//   - backup, mirror, copy: chunks to and from other logs.
//   - damage, disk: corrupt data, and a full or failed disk.
//   - clock, stats: time and counters.
//
// Other packages define the bytes on disk (segstore), connect nodes (link) and choose
// leaders (cluster). Labels such as F2 refer to the rules in PROTOCOL.md.
//
// Invariants:
//   - A batch is confirmed only when all its chunks are committed. A duplicate is
//     confirmed only when its original is (F2).
//   - A publisher's sequence is stored in the same chunk as its messages (F1).
//   - A replica answers nothing for an epoch below its promise (A2).
//   - A stream takes chunks from publishers or from BeginMirror, never from both.
//   - A failed write or sync ends the run. The next run trusts nothing that was
//     written after the last successful sync.
package replication
