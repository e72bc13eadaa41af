// Package overtake tests that stored offsets never push out messages.
//
// Its tests run one node's replicas (replication, segstore, tracking, on a disk
// in memory) by a clock of their own: 24 hours pass in about a minute. A stream
// with a small size limit is filled; then references store offsets as fast as
// the pacer lets them be heard. All messages must stay readable, tracking must
// keep to plan.TrackingBound, and counts and stored offsets must be exact, at
// every sample, after compaction, retention and restart.
//
// Kafka's commits are not paced, so each may be a chunk. commits_test.go holds
// them to the same bound, also on followers. tables_test.go does so while the cleaner runs.
//
// These checks can fail: package integration/defects switches each mechanism off
// in a test build, and each is missed by its own failure.
//
// Nothing here is imported by a program. Read world_test.go first.
package overtake
