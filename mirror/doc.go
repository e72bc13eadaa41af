// Package mirror copies streams of RabbitMQ or of another Millrace cluster into read-only streams,
// and promotes those for a failover or a migration.
//
// The catalog holds the feeds, each of which names a source and what to mirror from it. It also
// marks the streams that are mirrors. The metadata's leader reads each source's definitions and
// creates the mirrors (feed.go). The leader of each mirror runs its worker, so an election moves
// the worker and makes the replica refuse the old one's writes.
//
//	RabbitMQ ── subscription ─▶ rabbit.go ───┐
//	                                         ├─▶ tail ─▶ replication.Replica.BeginMirror
//	Millrace ── backup calls ─▶ millrace.go ─┘
//
// The workers of a feed from Millrace share their polls (fetch.go). A backlog gets a transfer of its own.
//
// A worker resumes from the mirror's log alone. It forgets which offsets it has copied, so a planned
// promotion asks the source for them (inspect.go). Read tail.go first, then worker.go.
//
// A promotion makes mirrors writable, and begins with an audit. examine.go collects both sides'
// states, audit.go and audit_stream.go turn them into findings, and promote.go acts if none
// refuses. switch.go first demotes the source, which makes it read-only.
//
// A feed of a whole cluster also copies definitions (whole.go). ownership.go says which it leaves alone. undone.go
// and baselines.go report the changes that it undoes or ignores.
//
// Invariants:
//
//  1. Every message of a mirror has the source's offset and bytes. An offset gap stands only for
//     tracking chunks that the worker has seen, or for a gap that an operator has accepted.
//  2. A sequence is never ahead of the mirror's messages. An offset is stored only after the
//     messages that came before it are committed.
//  3. A worker first finds the mirror's last chunk in the source. If the source has deleted that
//     chunk, it must not begin after what the worker has read. Otherwise the mirror halts.
//  4. A stream takes chunks from its worker or from publishers, never from both.
//  5. A feed shortens the limits of an existing mirror only after the mirror was caught up with that source.
//  6. A forced promotion keeps a stored offset only if all other mirrors of the source have caught up since
//     it arrived. Otherwise it rewinds the consumer, or names it (checkpoint.go).
package mirror
