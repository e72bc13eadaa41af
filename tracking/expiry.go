package tracking

import (
	"math"

	"github.com/millrace/millrace/segstore/chunk"
)

// GraceDefault is how long a stale offset is kept, in milliseconds: seven days. A stored offset is
// stale if retention has deleted messages that its consumer has not read.
const GraceDefault = 7 * 24 * 60 * 60 * 1000

// After returns where a consumer goes on after a stored offset. A client may have stored any number.
func After(stored chunk.Offset) chunk.Offset {
	if stored == AtStart {
		return 0
	}
	return min(stored, math.MaxUint64-1) + 1
}

// Expired counts the deleted messages from a consumer's position on, in a stream that begins at first.
// A stored offset with such messages is stale.
func Expired(position, first chunk.Offset, gaps chunk.Holes) uint64 {
	return uint64(first-min(position, first)) - gaps.Between(position, first)
}

// A Scan says that a subscription's filter has skipped all chunks between its last delivery and To. It
// applies to a consumer whose position has reached From, which follows the last message that it surely wants.
type Scan struct {
	From chunk.Offset `json:"from"`
	To   chunk.Offset `json:"to"`
}

// Progress is what a leader knows of a consumer beyond its stored offset.
type Progress struct {
	// Scanned is the end of the Scan that follows the stored offset, or 0.
	Scanned chunk.Offset
	// Expired counts the messages that were deleted before the consumer had read them.
	Expired uint64
}

// Position returns the first offset that the consumer may still want.
func (p Progress) Position(stored chunk.Offset) chunk.Offset { return max(After(stored), p.Scanned) }

// Expiry counts the messages that expire unread, and times the grace period of stale offsets. It lives
// in a leader's memory, so each leader counts anew. The zero value is ready.
type Expiry struct {
	first    chunk.Offset
	gaps     chunk.Holes
	anyStale bool
	// consumers has only those that have been stale, or have a Scan.
	consumers map[string]*consumerExpiry
}

type consumerExpiry struct {
	Progress
	last      StoredOffset    // as of the last Observe
	countedTo chunk.Offset    // no message below it is counted again
	skippedTo chunk.Offset    // Scanned, if the filter has seen every message since the stored offset
	revocable uint64          // the part of Expired that a late Scan may disprove
	since     chunk.Timestamp // when the grace period began, if the offset is stale
}

func (c *consumerExpiry) position() chunk.Offset { return c.Position(c.last.Offset) }

// First returns where the stream began at the last Observe.
func (e *Expiry) First() chunk.Offset { return e.first }

// Observe takes all stored offsets and the stream's start. Once the start has moved, call it before any
// offset changes, or a consumer that moves on hides what it has missed. now is monotonic.
//
// It compares three offsets for each consumer. The position is the first offset that the consumer
// may still want, first is where the stream begins now, and countedTo is where it began at the
// previous call, or 0 for a new entry:
//
//	   position           countedTo             first
//	──────┼───────────────────┼───────────────────┼─────────────────────▶ offsets
//	 read │ counted earlier   │ missed: count now │ still in the stream
//
// The position may lie anywhere. The count begins at the higher of position and countedTo, so that
// no message counts twice, even after a rewind. Offset gaps hold no messages and never count.
//
// A consumer gets an entry when it first becomes stale or has a Scan. It keeps the entry after it
// has caught up, because its total and countedTo are still needed. The entry goes with the offset.
func (e *Expiry) Observe(all []StoredOffset, first chunk.Offset, gaps chunk.Holes, now chunk.Timestamp) {
	before := e.consumers
	*e = Expiry{first: first, gaps: gaps}
	for _, r := range all {
		c := before[r.Name]
		if c == nil {
			if Expired(After(r.Offset), first, gaps) == 0 {
				continue
			}
			c = &consumerExpiry{last: r}
		}
		moved := r.Offset != c.last.Offset
		if moved { // a Scan holds only for the stored offset that it followed
			c.Scanned = 0
			c.skippedTo = 0
			c.revocable = 0
		}
		// The grace period runs from the call that finds the offset stale, and further deletions
		// don't restart it. Any store does, even of the same value, because the consumer is alive.
		wasStale := Expired(c.position(), c.countedTo, gaps) > 0
		storedAgain := moved || r.Updated != c.last.Updated
		if !wasStale || storedAgain {
			c.since = now
		}
		c.last = r
		e.anyStale = e.anyStale || Expired(c.position(), first, gaps) > 0
		missed := Expired(max(c.position(), c.countedTo), first, gaps)
		c.Expired += missed
		c.revocable += missed
		c.countedTo = max(c.countedTo, first)
		e.keep(c)
	}
}

func (e *Expiry) keep(c *consumerExpiry) {
	if e.consumers == nil {
		e.consumers = map[string]*consumerExpiry{}
	}
	e.consumers[c.last.Name] = c
}

// Scan moves a consumer's position past the chunks that its filter has skipped, and reports whether it
// has moved. Call Observe first. A new leader may have counted those chunks as expired, so Scan revokes that.
func (e *Expiry) Scan(r StoredOffset, s Scan) bool {
	c := e.consumers[r.Name]
	if c == nil {
		c = &consumerExpiry{last: r, countedTo: e.first}
	}
	if s.From > max(After(r.Offset), e.first) || s.To <= c.position() {
		return false
	}
	revoked := min(Expired(max(c.position(), s.From), min(c.countedTo, s.To), e.gaps), c.revocable)
	c.Expired -= revoked
	c.revocable -= revoked
	c.Scanned = s.To
	if s.From <= max(After(r.Offset), c.skippedTo) {
		c.skippedTo = s.To
	}
	e.keep(c)
	return true
}

// Unscan takes a Scan back to the first offset that a later subscription has not processed, because its filter
// may differ. It reports whether the position has moved. Call Observe first.
func (e *Expiry) Unscan(ref string, unprocessed chunk.Offset) bool {
	c := e.consumers[ref]
	if c == nil || unprocessed < After(c.last.Offset) || unprocessed >= c.Scanned {
		return false
	}
	c.Scanned = unprocessed
	c.skippedTo = min(c.skippedTo, unprocessed)
	return true
}

// PassDeleted returns an offset that the caller must store, if retention has deleted messages that a consumer's filter
// has skipped. The next leader knows no Scan, and would count them as expired. No other filter can get them any more,
// so the consumer loses nothing. Call Observe first.
func (e *Expiry) PassDeleted(ref string) (_ chunk.Offset, ok bool) {
	c := e.consumers[ref]
	if c == nil || min(c.skippedTo, e.first) <= After(c.last.Offset) {
		return 0, false
	}
	c.last.Offset = min(c.skippedTo, e.first) - 1
	return c.last.Offset, true
}

// Progress returns a consumer's progress as of the last Observe.
func (e *Expiry) Progress(ref string) Progress {
	if c := e.consumers[ref]; c != nil {
		return c.Progress
	}
	return Progress{}
}

// Renew restarts the grace period of each offset that is in use.
func (e *Expiry) Renew(all []StoredOffset, inUse func(StoredOffset) bool, now chunk.Timestamp) {
	for _, r := range all {
		if c := e.consumers[r.Name]; c != nil && inUse(r) {
			c.since = now
		}
	}
}

// AnyStale reports whether the last Observe has found a stale offset.
func (e *Expiry) AnyStale() bool { return e.anyStale }

// Due reports whether an offset has been stale for grace milliseconds, and was not stored or renewed meanwhile.
// Call Observe first.
func (e *Expiry) Due(ref string, now chunk.Timestamp, grace int64) bool {
	c := e.consumers[ref]
	return c != nil && Expired(c.position(), e.first, e.gaps) > 0 && int64(now-c.since) >= grace
}
