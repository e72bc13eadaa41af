// Package mirror copies streams of RabbitMQ or of another Millrace cluster into read-only streams,
// and promotes those for a failover or a migration.
//
// The catalog holds the feeds, each of which names a source and what to mirror from it. It also
// marks the streams that are mirrors. The metadata's leader reads each source's definitions and
// creates the mirrors. The leader of each mirror runs its worker, so an election moves
// the worker and makes the replica refuse the old one's writes.
//
//	RabbitMQ ── subscription ─▶ rabbit.go ───┐
//	                                         ├─▶ tail ─▶ replication.Replica.BeginMirror
//	Millrace ── backup calls ─▶ millrace.go ─┘
//
// A file's name begins with its subject. In reading order:
//
//   - service, status: what runs on each node, its HTTP calls and its report.
//   - feed: creates a feed, and the mirrors that it selects.
//   - source: the connections and requests to a source of either kind.
//   - worker: copies one stream, and resumes from the mirror's log alone. Read tail first, then worker.
//   - rabbit, millrace: the two kinds of source. The workers of a feed from Millrace share their polls, and a backlog gets a transfer of its own.
//   - offsets: which copied offsets a forced promotion may keep.
//   - starts: when a mirror follows DeleteRecords and trims.
//   - definitions: what a feed of a whole cluster copies besides streams, and what it leaves alone.
//   - promote: makes mirrors writable, unless an audit of both sides refuses. A worker forgets which offsets it has copied, so the audit asks the source.
//   - switch: first demotes the source, which makes it read-only. It also applies the trims and deletions that the feed has held back.
//
// Invariants:
//
//  1. Every message of a mirror has the source's offset and bytes. An offset gap stands only for
//     tracking chunks that the worker has seen, for records that DeleteRecords has removed, or for a gap
//     that an operator has accepted.
//  2. A sequence, with a Kafka producer's last batches, is never ahead of the mirror's messages. An offset is
//     stored only after the messages that came before it are committed.
//  3. A worker first finds the mirror's last chunk in the source. If the source has deleted that
//     chunk, it must not begin after what the worker has read, except by DeleteRecords. Otherwise the mirror halts.
//  4. A stream takes chunks from its worker or from publishers, never from both.
//  5. A feed shortens the limits of an existing mirror only after the mirror was caught up with that source.
//  6. A forced promotion keeps a stored offset only if all other mirrors of the source have caught up since
//     it arrived. Otherwise it rewinds the consumer, or names it.
//  7. A mirror's start is no newer than the stored offsets of its rewind point.
//  8. A mirror's cleaners remove only messages that it had before a reading which showed that its source would remove them too.
package mirror
