package catalog

import "github.com/millrace/millrace/segstore/chunk"

// FormerWriteMillis is how long a FormerWrite counts: one day.
const FormerWriteMillis = 24 * 60 * 60 * 1000

// FormerWrite is the write pattern that a permission had before a change. Operators take that right
// away to stop the publishers of a source, and the cluster that mirrors it copies the change. The
// promotion of the mirrors must not leave the same publishers locked out here.
type FormerWrite struct {
	Pattern string          `json:"pattern"`
	Until   chunk.Timestamp `json:"until"`
}

// Counts reports whether there was such a change in the day before now.
func (f FormerWrite) Counts(now chunk.Timestamp) bool {
	return f.Pattern != "" && now-f.Until < FormerWriteMillis
}

// formerWrite returns the FormerWrite of a new permission. Of several changes in a day it keeps the
// pattern before the first.
func (e *edit) formerWrite(p *Permission) FormerWrite {
	old, ok := e.Permission(p.VHost, p.User)
	switch {
	case !ok || e.Agreed() < Release04:
		return FormerWrite{}
	case old.Write == p.Write:
		return old.FormerWrite
	case old.FormerWrite.Counts(e.at) && old.FormerWrite.Pattern != p.Write:
		return FormerWrite{old.FormerWrite.Pattern, e.at}
	case old.Write == "":
		return FormerWrite{}
	}
	return FormerWrite{old.Write, e.at}
}
