// Package amqp serves clients of AMQP 0-9-1, for streams only.
//
// A session is built on a broker.Client, so it shares logins, limits and alarms with the other ports.
//
//	         ┌ reader goroutine: frame → dispatch → forwarder → leader ─┐ confirms
//	socket ──┤                                                          ↓
//	         └ writer goroutine: outbox → answers, confirms; cursor → deliveries
//
// Read first: session.go, and the switch in dispatch.go. Messages come in through publish.go. forwarders.go
// batches them by stream, and forwarder.go sends them to one leader. They go out through deliver.go and package cursor.
//
// The reader gathers what the frames in its buffer cause, and flushes it before it waits for more
// bytes. So adjacent messages share a batch, and adjacent acks share a wake-up and a stored offset.
//
// Not here: the bytes of frames (amqp091), the conversion of messages (convert), the rules of
// declarations (declare), and routing (catalog.Router).
//
// Invariants:
//   - A message is acknowledged only when all its streams have committed it.
//   - The node stores no message twice, and those of a connection reach a stream in order.
//   - Nothing follows the frame that closes a channel or ends a consumer.
//   - A consumer never has more unsettled deliveries than its prefetch count.
//   - A stored offset never passes an unsettled delivery. It passes a requeued one only if the consumer goes on.
//   - connection.close-ok says that all routed messages without a confirm are committed.
package amqp
