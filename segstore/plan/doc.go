// Package plan answers: what may be deleted, compacted, merged?
//
// It decides from summaries alone and changes nothing. Roll says when a log begins a new
// segment, and Retain where the log starts. Compact says which segments lose their tracking
// or are merged. Package segstore carries the answers out. The same input gives the same
// decision on every replica and in every replay.
package plan
