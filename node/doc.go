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
// Read first: Start and Stop (node.go), storage (storage.go), network (network.go).
package node
