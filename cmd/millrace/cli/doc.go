// Package cli is the command line.
//
// Each command is in the file of its noun: "vhost add" is in vhost.go. A large command, or a group
// of them, has the file NOUN_VERB.go, such as stream_trim.go. There are three exceptions:
//   - publish, consume and bench are in package messages.
//   - backup, restore, "stream export" and "stream import" are in package backups.
//   - A verb of two nouns has one file: limit.go, replica_repair.go and stream_undelete.go.
//
// A command parses its flags (call.go has the shared ones), asks a node through package remote,
// and prints an output.Listing. Results go to standard output, and everything else goes to
// standard error. A command fails with a terminal.Problem.
//
// Read first: Main (root.go), then streamCreate (stream.go).
package cli
