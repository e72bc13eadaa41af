// Package plan decides when a log begins a new segment, and what compaction drops.
//
// Roll decides the first, and Compact says which segments lose their outdated stored offsets and
// sequences (tracking) or are merged. Both decide from summaries alone and change nothing;
// package segstore carries the answers out. The same input gives the same decision on every
// replica and in every replay.
//
// Compaction never drops a message. Package retention decides that.
package plan
