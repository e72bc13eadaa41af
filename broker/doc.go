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
// Read first: the table in dispatch.go, which names the handler of each command. Messages come in
// through publish.go, or from HTTP through publish_one.go, and go out through deliver.go. session.go
// lists the parts of a connection.
//
// Client (client.go) is the part of a connection that knows no protocol. Package amqp builds its
// sessions on it, so both protocols share logins, limits, alarms and the lists for operators.
//
// The handlers are methods of session. The parts keep the state, and none of them points back to
// the session. access, locator and flow know no frame of the stream protocol.
//
// service.go decides whether this node can serve a stream, and sendaway.go tells the clients if not.
//
// startrule.go decides where a named consumer starts, and consumers.go knows which ones are connected.
//
// coalesce.go decides when small chunks share a frame, and deliver_matches.go serves filter expressions.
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
//     that stops it (members.go).
package broker
