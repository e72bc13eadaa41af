// Package route takes a client's command to the replica that carries it out, on this node or another.
//
// A client may be connected to any node. Router finds the stream's leader and returns a Target.
// A local Target calls the replica on this node. A remote Target forwards the command to the
// leader's node, where Server makes the same call:
//
//	session → Target ┬ local ─────────────────────────────→ Replica
//	                 └ remote → peer ═ Peers ═ Server ────→ Replica
//
// Consumers read through a ConsumerLog, which takes chunks from the replica on this node or on another.
//
// Read first: router.go and consumerlog.go. Publishers are in local.go and remote.go, stored offsets in
// offsets.go. queries.go has both ends of each question that a replica answers, and format.go has the bytes.
//
// The package knows nothing of sockets or users. The client's node checks permissions beforehand.
//
// Invariants:
//   - The frames of one publisher reach the replica in the order in which the client sent them.
//   - After a batch of a named publisher is refused, none of its later batches is stored (LeavesGap). The
//     exception is a Kafka batch that is out of sequence, because the leader judges the later ones too.
//   - A query for an offset sees the offsets that this node's clients stored earlier, unless those were dropped.
//   - A ConsumerLog's Reader gives out each committed chunk once and in order, whichever replicas supply them.
package route
