// Package membership decides which nodes belong to the cluster, and gets this one in.
//
// Local is this node's side. A start takes two steps:
//
//	FindCluster   before raft opens: each round, decide (decide.go) chooses to join, found, return, wait or stop
//	Enter         after raft opens: the leader admits the node, which then catches up (enter.go)
//
// Neither step ends below catalog.Floor, the previous release's version of the metadata (floor.go).
//
// Members is the leader's side. It admits nodes (admit.go), keeps raft's servers equal to the
// catalog's nodes (voters.go) and serves the operator's calls (members.go, remove.go).
//
// Nodes without a link talk by one-shot RPCs. Each is one question and its answer on a connection
// of its own, which an authenticated node may open without being a member (peers.go).
//
// Invariants:
//
//   - A node is pledged to one founder at most. An empty node never founds a cluster alone
//     while its settings name other nodes, or once it has heard of a cluster.
//   - A node does not start raft until a majority confirms that its data directory is its
//     newest one.
//   - A directory that another node knows to be an old copy is marked in the catalog before its
//     replicas run (generation.go, outdated.go). That of a sole voter stops instead (sole.go).
//   - Only raft and the catalog define membership. Links and gossip are hints.
package membership
