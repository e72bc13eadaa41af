// Package osiris decodes the log of a RabbitMQ stream, as its *.segment files hold it and as a
// subscription with the property chunk_selector=all receives it.
//
// DecodeStored and DecodeDelivered read one Chunk. A Fold turns consecutive chunks into what a
// Millrace stream keeps: messages with their offsets and timestamps, publishers' sequences and
// stored offsets. RabbitMQ's tracking chunks take one offset each, so the messages have holes.
//
// The package opens no files and no connections.
//
// Invariants:
//   - A Fold accepts only a chunk that begins where the previous one ended.
//   - A Fold never gives out a sequence before the message that it counts.
package osiris
