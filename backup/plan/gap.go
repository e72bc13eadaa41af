package plan

import (
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/segstore/chunk"
)

// GapsAfter returns the offset gaps of a copy that ends at next and becomes writable. It keeps those that it has reached.
//
// The lost stream may have grown after it was copied. Its consumers would skip new messages that got the same offsets
// again. So with leave, the copy continues after a new gap, which also passes shown. ok is false if the offsets are too
// high for that. Restores and forced promotions share this rule.
func GapsAfter(had chunk.Holes, next, shown chunk.Offset, now chunk.Timestamp, leave bool) (_ chunk.Holes, ok bool) {
	if gaps, ok := had.Skip(next, shown, now); leave && ok {
		return gaps, true
	}
	return had.Reached(next), !leave
}

// UnsavedOrigin is the origin of a stream of which a bucket had only the definition.
const UnsavedOrigin = "unsaved"

// ReturnsEmpty reports whether a restore creates such a stream without messages. It does not if the stream's own
// restore had not finished, because an empty stream would take its name from a repeat of that restore.
func ReturnsEmpty(existing *backup.Stream, wasRestoring bool) bool {
	interrupted := existing != nil && existing.Restoring && existing.Origin == UnsavedOrigin
	nameIsFree := existing == nil || interrupted
	return nameIsFree && !wasRestoring
}
