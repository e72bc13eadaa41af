// Package disks judges how well a node's disk works, and what that costs the node.
//
// A Judge turns the times of one node's writes and syncs into a State, and gossip carries that
// to the other nodes. Withdraws says when a node with a stalled disk acts as if it were dead, and
// Heir says when the metadata moves to a better disk. Package catalog moves the leaders of streams
// off a full disk. The rules are G1 to G5 in replication/PROTOCOL.md.
//
// The package measures nothing and moves nothing. A wrong State costs time, never data.
package disks
