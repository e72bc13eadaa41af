// Package torture tests that a real cluster keeps its promises under faults.
//
// `make torture` runs TestTorture, and docs/internals/reliability.md explains the options. The test builds the
// binaries and starts itself again in a sandbox. There, package faults breaks a cluster while
// the packages workload and pipeline use it and package operator runs commands. All write one history.
// The outer process then passes the history to the packages check and report.
package torture
