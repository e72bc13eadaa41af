// Package broker serves clients of the stream protocol, and keeps what all protocols share.
//
// It listens on the stream port and keeps one session for each connection. A session passes each
// command on to the package that can carry it out: Publish to the leading replica, Subscribe to a
// reader of any replica, Create to the catalog.
//
//	            ┌ reader goroutine: frame → dispatch → outbox
//	socket ─────┤
//	            └ writer goroutine: outbox → answers, confirms, Deliver frames
//
// A file's name begins with its subject. In reading order:
//
//   - broker, config, errors: the listeners, their settings, and the response code of each error.
//   - session: one connection of the stream protocol. Read first the table in session_dispatch.go, which names each command's handler.
//   - client, permissions, proxy: who is connected, and what they may do.
//   - publishers, publish: how messages come in.
//   - subscriptions, deliver: how they go out.
//   - offsets, start: stored offsets, and where a named consumer starts.
//   - consumers, groups: the names in use, and single active consumers.
//   - streams, superstreams, metadata, queries: the other commands.
//   - directory, availability: the cluster's metadata, and whether this node can serve a stream.
//   - library: workarounds for the faults of client libraries.
//   - connections, stats, topics: what operators see.
//
// Client is the part of a connection that knows no protocol. Packages amqp and kafka build their
// sessions on it, so all protocols share logins, limits, alarms and the lists for operators.
//
// The handlers are methods of session. The parts keep the state, and none of them points back to
// the session. access, locator and flow know no frame of the stream protocol.
//
// Package route finds the replica that carries out a command, on this node or on another. Package
// socket moves bytes to and from a client. Packages admission and logins set the limits on clients.
//
// Not here: the bytes of frames (wire), the log (segstore), and when a message is safe (replication).
//
// Invariants:
//   - The frames of a connection are handled one after another, and answered in that order.
//   - No client can make the broker hold more memory than Config allows. An error names the limit.
//   - A Publish frame is checked completely before any of it is passed on.
//   - A confirm goes to the publisher that sent the message, never to a later one with the same id.
//   - Permissions are checked on the client's node, and nowhere else.
//   - Each Deliver costs one credit, and none is sent without credit.
//   - A member of a group gets messages only while it is active, and none after the ConsumerUpdate
//     that stops it.
package broker
