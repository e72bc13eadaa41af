// Package plan decides what retention deletes and what compaction drops.
//
// It decides from summaries alone and changes nothing. Roll says when a log begins a new
// segment, and Retain where the log starts. Compact says which segments lose their tracking
// or are merged. Package segstore carries the answers out. The same input gives the same
// decision on every replica and in every replay.
package plan
