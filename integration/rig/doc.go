// Package rig holds the setups and checks that several folders of process tests share.
//
// Package harness starts, stops and breaks nodes. A rig adds streams and clients to them, and fails
// the test when a step fails. Read LoadedCluster and NumberedNode first. A helper that only one
// folder uses stays in that folder.
package rig
