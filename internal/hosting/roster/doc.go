// Package roster decides which streams should have a replica on this node.
//
// The catalog places replicas, but this node's copy of it may lag. A fence from the
// coordinator therefore carries its stream, and the newer of the two states counts.
// The package only decides. Package hosting and the simulator act on its answers.
//
// Read first: Roster.
package roster
