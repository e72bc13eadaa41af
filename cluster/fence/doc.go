// Package fence defines the messages between the coordinator and the replicas of a node.
//
// A fence makes replicas promise a new epoch and report. An installation tells a replica
// that it leads. A handover makes a leader step down for another one. This package encodes
// those requests and their answers. Package coordinator asks, and the node answers.
//
// The layouts are in replication/PROTOCOL.md, "Requests to replicas". Read Answer
// first, then the Encode functions; testdata has a golden body for each.
package fence
