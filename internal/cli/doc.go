// Package cli is the command line.
//
// Each command is in a file named after its noun; publish, consume and bench are in
// package messages. A command parses its flags (flags.go has the shared ones), asks a node
// through package remote, and prints an output.Listing. Results go to standard output, and
// everything else goes to standard error. A command fails with a terminal.Problem.
//
// Read first: Main (root.go), then streamCreate (stream.go).
package cli
