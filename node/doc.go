// Package node answers: which parts make a running node, and in which order?
//
// It connects all other packages, and only it knows them all. Where a package declares an
// interface for what it needs, this one implements that by the package that has it (join.go).
// It decides nothing itself.
//
//	disk ── segstore.Store ── replication.Node ◄─── hosting ─── cluster.Cluster
//	                               ▲                                  ▲
//	                               └── broker.Broker (clients) ───────┤
//	                                   admin.Server (operators) ──────┘
//
// Read first: Start (node.go).
package node
