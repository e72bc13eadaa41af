package replication

import (
	"github.com/millrace/millrace/segstore/chunk"
)

// This file serves the upload of a cleaned log to the bucket.

// CleanedLog is what decides when a cleaned stream is uploaded.
type CleanedLog struct {
	chunk.Cleaned
	// UserBytes counts the messages as max-bytes does.
	UserBytes int64
	// UnitStart is where the newest retention unit begins.
	UnitStart chunk.Offset
}

// CleanedLog never waits. It returns the zero value while the log is not open.
func (r *Replica) CleanedLog() (c CleanedLog) {
	log := r.log.Load()
	if log == nil {
		return c
	}
	for _, s := range log.Segments() {
		c.Merge(s.Cleaned())
		c.UserBytes += s.UserBytes
		if s.UnitStart {
			c.UnitStart = s.BaseOffset
		}
	}
	return c
}
