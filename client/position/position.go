// Package position decides which offset a named consumer stores, and where it resumes.
//
// The Go client and millrace consume both drive it. A position is the offset of the next message to
// read, so it is one above the stored offset.
package position

import "github.com/millrace/millrace/wire"

// storeEveryMS is how often a busy consumer stores its offset.
const storeEveryMS = 100

// Position follows a consumer through one stream. The zero value is ready.
type Position struct {
	start    wire.OffsetSpec
	next     uint64 // follows the last message that was handled or skipped; 0: none yet
	stored   uint64 // the value of next at the last Store
	storedMS int64
}

// Started sets where the consumer begins. A rewind is a new start, because it voids all progress.
func (p *Position) Started(start wire.OffsetSpec) { *p = Position{start: start} }

// Handled records that the messages below next are done.
func (p *Position) Handled(next uint64) { p.next = max(p.next, next) }

// Skipped records that the broker's filter has skipped all messages between the handled ones and next. It has no
// effect before the first match, because a mistyped filter would otherwise give up the whole backlog.
func (p *Position) Skipped(next uint64) {
	if p.next > 0 {
		p.Handled(next)
	}
}

// Start returns where the consumer began.
func (p *Position) Start() wire.OffsetSpec { return p.start }

// Next returns the position, or 0 if the consumer has made no progress.
func (p *Position) Next() uint64 { return p.next }

// Unstored reports whether the consumer has made progress since the last Store.
func (p *Position) Unstored() bool { return p.next > p.stored }

// Due reports whether a busy consumer should call Store. An idle one need not ask.
func (p *Position) Due(nowMS int64) bool {
	return nowMS >= p.storedMS+storeEveryMS || nowMS < p.storedMS
}

// Store returns the offset to store now, if there is a new one.
func (p *Position) Store(nowMS int64) (offset uint64, ok bool) {
	if !p.Unstored() {
		return 0, false
	}
	p.stored = p.next
	p.storedMS = nowMS
	return p.next - 1, true
}

// ReadTo returns the offset below which a connection's subscription has had all its matches, given the stream's statistics
// on that connection. It returns 0 for other brokers, which don't say.
func ReadTo(stats map[string]int64) uint64 {
	return uint64(max(min(stats[wire.StatReadTo], stats[wire.StatCommittedOffset]+1), 0))
}
