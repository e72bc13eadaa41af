// Package integration shows Millrace's main job with real processes.
//
// A node keeps its confirmed messages through kill -9, three nodes fail over, stored offsets push
// out no message, and a backup restores. These tests run in `go test ./...`, and need neither root
// nor a service. The package also checks that CASES.md and INVARIANTS.md name things that exist.
//
// The other tests with real nodes are in the folder cases. The packages harness and rig serve both.
package integration
