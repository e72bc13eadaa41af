// Package harness lets tests run real nodes, inject faults and check the results.
//
// Node and Cluster run the real binary on free ports, and can kill or pause it. Network and Wires
// partition the nodes, and files.go damages their files. Ledger compares a stream with what was
// sent and confirmed. The harness sees only a node's ports, files and output.
package harness
