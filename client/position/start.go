package position

import "github.com/millrace/millrace/wire"

// This file decides where Millrace's own clients start. They don't leave that to the broker, because they also run
// against RabbitMQ. A stored position always wins over the start that the application asks for, and a new name stores
// its start at once.

// IsRelative reports whether a start moves with the stream's end.
func IsRelative(start wire.OffsetSpec) bool {
	return start.Type == wire.OffsetNext || start.Type == wire.OffsetLast
}

// Resume returns where to read on, given the broker's position for the name. The higher position counts, because
// a broker that fails may lose the newest offsets. isNew means that there is neither, so the start applies, and the
// caller stores it.
func (p *Position) Resume(stored uint64, known bool) (from wire.OffsetSpec, isNew bool) {
	if !known && p.next == 0 {
		return p.start, true
	}
	return wire.FromOffset(max(stored, p.next)), false
}

// Storable returns what a new name stores for a start at an offset, in a stream that has the offsets from first up to
// end. A start beyond the end is not stored, because a typing error would then skip messages in every later run.
func Storable(start, first, end uint64) (_ uint64, ok bool) { return max(start, first), start <= end }

// WithoutCheckpoint returns where an application starts that keeps its position elsewhere, and has none yet. That is
// the earlier of its start and the stored position: the start may have moved on since the first run, and the
// position may cover work that the application has lost. start is an offset, unless the broker could not resolve it.
func WithoutCheckpoint(start, stored wire.OffsetSpec) wire.OffsetSpec {
	movedOn := start.Type == wire.OffsetAt && stored.Type == wire.OffsetAt && start.Offset > stored.Offset
	if movedOn || IsRelative(start) {
		return stored
	}
	return start
}
