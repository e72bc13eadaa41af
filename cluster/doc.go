// Package cluster lets the rest of a node read and change the metadata.
//
// The metadata lists streams, replicas, leaders, users and nodes. No message and no stored offset
// passes through it. Cluster starts the parts below, and turns calls into catalog commands. Each
// part imports only those above it in this list:
//
//	catalog     the state and its commands (pure)
//	planner     placement, the coordinator's decisions, and its messages to replicas (pure)
//	raftstore   raft's files
//	password    password hashes
//	identity    this node's identity, the addresses of the others, and which are up
//	gossip      hints about addresses, disks and clocks
//	metaraft    raft, the view of the catalog, and calls to the raft leader
//	membership  founding, joining and removal
//	election    the coordinator: the loop that gives every stream a leader
//
// Read first: Open (open.go), then CreateStream (create.go). DESIGN.md explains the trade-offs.
// Rule numbers such as A2 and D1 refer to replication/PROTOCOL.md.
//
// Invariants:
//
//   - When a call returns, View shows its effect, on whichever node it was made.
//   - When a change of definitions returns, every node that answers in time shows it (definitions.go).
//   - A create succeeds only when the stream's leader has confirmed that it leads.
package cluster
