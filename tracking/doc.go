// Package tracking records how far each consumer has read and each publisher has written, and decides
// when to save that in the log.
//
// State maps each reference (a consumer name) to its stored offset and each publisher to its last
// sequence, which makes publishing idempotent. It is a fold: the result of applying trailers, deltas
// and snapshots in LSN order, and nothing else. So replicas with the same chunks have the same State,
// and it is rebuilt after a log truncation. Known reports whether it is complete (rule F9).
//
// Pending holds the stores (offset commits) that are not in a chunk yet. A leader holds its own, and a
// follower holds copies for the next election (F5). Pacer decides when to write them, within a byte
// budget. Outbox holds the stores that no leader has taken yet, on the node of their client (F8).
// Expiry counts the messages that expire unread, and decides when a stale offset is evicted.
// Pending.Evict chooses the names that make room for new ones, by their Use and their TimeOfUse (F10).
// For Kafka's clients, State also keeps each producer's last batches (KafkaBatches) and each commit's metadata.
// Position decides where a consumer goes on, from its stored offset and its remembered start.
//
// No type here is safe for concurrent use, reads a clock or does I/O. Callers pass the time in.
// Ordering depends only on LSN, epoch and version, and equal states encode to equal bytes.
//
// Read State first, then Update and Pending, then Pacer. Section 3 of segstore/FORMAT.md specifies
// the bytes. Numbers such as F5 name rules in replication/PROTOCOL.md.
package tracking
