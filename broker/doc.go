// Package broker is the core on which a node's three ports for clients are built: stream, amqp and kafka.
//
// It accepts connections, and gives each a Client: its socket, its login, and its share of the node's limits. A port makes
// a Session of that, which speaks the protocol. So all ports share logins, limits, alarms and the lists for operators.
//
//	listener ─→ Broker ─→ Client ←── calls ── Session (stream, amqp, kafka)
//	                        ├ Locator: finds a stream's replicas, through package route
//	                        └ Flow:    backpressure on publishers
//
// The core imports no port, and reaches them only through Session, GroupHooks and the functions that a consumer registers.
// A change here can affect every port. A helper that only one port needs belongs in that port, unless it needs the core's
// private state.
//
// A file's name begins with its subject. In reading order:
//
//   - broker, config: the listeners, and the settings of all ports.
//   - client, proxy, container: who is connected, what they may do, and at which address they reach the node.
//   - locator, flow, publish: the way to a stream's replicas.
//   - directory, availability: the cluster's metadata, and whether this node can serve a stream.
//   - start: where a named consumer starts.
//   - connections, consumers, stats: what operators see.
//
// Four packages below this one belong to the core too. route carries a command to a replica, on this node or on another.
// socket moves bytes to and from a client. cursor takes chunks apart into messages. admission sets the limits on clients.
// Package declare is no part of it: that has the rules which the AMQP port and the management API share.
//
// The tests in package broker_test connect to the ports as clients, over a fake node.
//
// Invariants:
//   - No client can make the broker hold more memory than Config allows. An error names the limit.
//   - Permissions are checked on the client's node, and nowhere else. The ports check them; Locator and Flow don't.
package broker
