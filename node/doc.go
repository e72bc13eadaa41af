// Package node builds a running node from its parts, and starts and stops them in order.
//
// It is the only package that knows all the others. It connects them, divides memory and
// files among them, and reacts to a low or failed disk. Package hosting decides which
// replicas run, and when to repair them.
//
//	disk ── segstore.Store ── replication.Node ◄─── hosting ─── cluster.Cluster
//	                               ▲                                  ▲
//	                               ├── broker.Broker (clients) ───────┤
//	                               └── admin.Server (operators) ──────┘
//
// A file's name begins with its subject. In reading order:
//
//   - node, stopping: the order of Start and Stop. Read those first.
//   - datadir, storage: the data directory and its logs.
//   - network, metadata, replicas: the port between nodes, and what the cluster needs from this node.
//   - ports, http, health: the ports for clients and operators, and the node's report about itself.
//   - keys, users, definitions: certificates and secrets, the first user and tokens, and the import at a start.
//   - machine, container: what the node runs on.
//   - memory, disk, clocks: alarms and failures.
//   - bucket: tiered storage.
package node
