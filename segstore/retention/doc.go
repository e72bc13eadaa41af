// Package retention decides which messages a log deletes.
//
// Retain says where a log starts under a Policy, and Units explains that to operators. A
// Timekeeper decides what time it is for max-age when clocks disagree or jump, and its
// Corrections remember timestamps that were too low.
//
// The package decides from the summaries of segments and changes nothing; package segstore carries
// the answers out. The same input gives the same decision on every replica and in every replay.
//
// Read first: Retain (retain.go), then Timekeeper (clock.go).
package retention
