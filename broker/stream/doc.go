// Package stream serves clients of RabbitMQ's stream protocol.
//
// A session is built on a broker.Client, so it shares logins, limits and alarms with the other ports. It passes each
// command on to the package that can carry it out: Publish to the leading replica, Subscribe to a reader of any
// replica, Create to the catalog.
//
//	            ┌ reader goroutine: frame → dispatch → outbox
//	socket ─────┤
//	            └ writer goroutine: outbox → answers, confirms, Deliver frames
//
// A file's name begins with its subject. In reading order:
//
//   - port, errors: what the connections of a node share, and the response code of each error.
//   - session: one connection. Read first the table in session_dispatch.go, which names each command's handler.
//   - publishers, publish: how messages come in.
//   - subscriptions, deliver: how they go out.
//   - offsets, start: stored offsets, and where a named consumer starts.
//   - consumers, groups: the names in use, and single active consumers.
//   - streams, superstreams, metadata, queries: the other commands.
//   - availability, permissions: what a client sees if the node can't serve its stream, or its user loses a right.
//   - library: workarounds for the faults of client libraries.
//
// The handlers are methods of session. Its parts, such as outbox and streamUses, keep the state, and none points back to it.
//
// Not here: the bytes of frames (wire), the log (segstore), and when a message is safe (replication). The tests that
// connect as clients are in broker/, as package broker_test, because they use several ports of one node.
//
// Invariants:
//   - The frames of a connection are handled one after another, and answered in that order.
//   - A Publish frame is checked completely before any of it is passed on.
//   - A confirm goes to the publisher that sent the message, never to a later one with the same id.
//   - Each Deliver costs one credit, and none is sent without credit.
//   - A member of a group gets messages only while it is active, and none after the ConsumerUpdate
//     that stops it.
package stream
