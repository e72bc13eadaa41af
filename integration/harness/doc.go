// Package harness lets tests run real nodes, inject faults and check the results.
//
// Node and Cluster run the real binary on free ports, and can kill or pause it. Network and Wires
// partition the nodes, Link slows connections down, and files.go damages the nodes' files. Ledger
// compares a stream with what was sent and confirmed. The harness sees only a node's ports, files
// and output.
//
// A test drives a node with three methods: Node.Run runs a command, Node.Request calls HTTP, and
// Node.Publish publishes messages. Must fails the test on an error.
//
// A check of messages, stored offsets or sequences names its invariant from INVARIANTS.md when it
// fails, as in "V1: ". CI never forgives such a failure. A check that can't tell a loss from a delay or
// from other wording names its invariant too. A passing test must print no such name.
package harness
