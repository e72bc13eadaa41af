package tracking

import (
	"fmt"
	"math"

	"github.com/millrace/millrace/segstore/chunk"
)

// Pacing sets the budget and the intervals. A zero field takes the default;
// times are in milliseconds.
type Pacing struct {
	// RatioPPM is the share of user bytes that stored offsets may take, in millionths: 20,000,
	// i.e. 2 %.
	RatioPPM int64
	// FloorBytesPerSecond is the budget earned even without messages: 1,024.
	FloorBytesPerSecond int64
	// TokensMax caps both the saved budget and the debt from forced writes: 4 MiB.
	TokensMax int64
	// IntervalMin is the least time between two writes that are not forced: 250.
	IntervalMin int64
	// IntervalMax is the longest that an update waits while tracking keeps to
	// its ratio: 5,000. It grows with the share of tracking, up to
	// IntervalLongest: 60,000.
	IntervalMax     int64
	IntervalLongest int64
	// ShareSpan is the time over which that share is measured: 600,000.
	ShareSpan int64
}

func (c Pacing) orDefault() Pacing {
	set := func(v *int64, d int64) {
		if *v == 0 {
			*v = d
		}
	}
	set(&c.RatioPPM, 20_000)
	set(&c.FloorBytesPerSecond, 1024)
	set(&c.TokensMax, 4<<20)
	set(&c.IntervalMin, 250)
	set(&c.IntervalMax, 5_000)
	set(&c.IntervalLongest, max(60_000, c.IntervalMax))
	set(&c.ShareSpan, 600_000)
	return c
}

// Validate returns what is wrong with the settings, nil if nothing is.
func (c Pacing) Validate() error {
	c = c.orDefault()
	switch {
	case c.RatioPPM < 0 || c.RatioPPM > 1_000_000:
		return fmt.Errorf("tracking: ratio of %d millionths is not within 0 and 1,000,000", c.RatioPPM)
	case c.FloorBytesPerSecond < 0 || c.FloorBytesPerSecond > 1<<30:
		return fmt.Errorf("tracking: floor of %d B/s is not within 0 and 1 GiB/s", c.FloorBytesPerSecond)
	case c.TokensMax < 0 || c.TokensMax > 1<<40:
		return fmt.Errorf("tracking: %d B of tokens are not within 0 and 1 TiB", c.TokensMax)
	case c.IntervalMin < 0 || c.IntervalMin > c.IntervalMax || c.IntervalMax > c.IntervalLongest:
		return fmt.Errorf("tracking: intervals %d, %d, %d ms must rise", c.IntervalMin, c.IntervalMax, c.IntervalLongest)
	case c.IntervalLongest > 24*60*60*1000 || c.ShareSpan < shareSlots || c.ShareSpan > 24*60*60*1000:
		return fmt.Errorf("tracking: no time may exceed a day, and the span not be below %d ms", shareSlots)
	}
	return nil
}

// Action is what to do with the pending updates: the stored offsets that are not in the log
// yet.
type Action uint8

const (
	// Wait: do nothing until Decision.Until or the next event.
	Wait Action = iota
	// Ride: put them into the trailer of the user chunk being written.
	Ride
	// WriteDelta: write a delta chunk, which holds only them.
	WriteDelta
)

func (a Action) String() string { return [...]string{"wait", "ride", "write delta"}[a] }

// Never as Decision.Until means that no timer is needed.
const Never chunk.Timestamp = math.MaxInt64

// Decision is the Pacer's answer.
type Decision struct {
	Action Action
	// Until is when to ask again after Wait, unless an event comes first.
	Until chunk.Timestamp
}

// Pacer is a token bucket that decides when a leader writes its pending updates. They go into the
// trailer of a user chunk, or into a delta chunk if there is none. They are written once the tokens
// cover them and IntervalMin has passed, or at the latest when the oldest has waited for Window.
// Flush, or a store that moves an offset back, forces a write and may run up a debt.
//
// Every "now" must come from a monotonic clock, which may start anywhere. If a wall clock were set back by
// hours, a store would wait that much longer than Window. The timestamps of stores come from a
// different clock.
//
// The caller calls Decide, then Pending.Take, appends the chunk, and calls Written. It reports each
// user chunk to UserBytes.
type Pacer struct {
	pacing  Pacing
	pending *Pending
	// now is the latest time seen. It never goes back.
	now chunk.Timestamp
	// milliTokens are bytes times 1,000; below zero they are debt.
	milliTokens int64
	share       share
	since       chunk.Timestamp // the oldest pending update's arrival
	lastWrite   chunk.Timestamp
	forced      bool
}

// NewPacer makes the pacer of a leader at the start of its epoch, without
// tokens.
func NewPacer(c Pacing, pending *Pending, now chunk.Timestamp) *Pacer {
	c = c.orDefault()
	p := &Pacer{pacing: c, pending: pending, now: now, since: now, lastWrite: now - chunk.Timestamp(c.IntervalMin)}
	p.share.span = c.ShareSpan
	return p
}

// Store records a client's store with the timestamp stamp; see Pending.Store.
func (p *Pacer) Store(s *State, ref []byte, offset chunk.Offset, stamp, now chunk.Timestamp) Outcome {
	p.arrive(now)
	o := p.pending.Store(s, ref, offset, stamp)
	p.forced = p.forced || o == Back
	return o
}

// Set is Store for an offset and its metadata; see Pending.Set.
func (p *Pacer) Set(s *State, ref []byte, offset chunk.Offset, metadata string, stamp, now chunk.Timestamp) Outcome {
	p.arrive(now)
	o := p.pending.Set(s, ref, offset, metadata, stamp)
	p.forced = p.forced || o == Back
	return o
}

// Forget takes an operator's deletion, which is written at once.
func (p *Pacer) Forget(s *State, ref []byte, stamp, now chunk.Timestamp) bool {
	p.arrive(now)
	forgotten := p.pending.Forget(s, ref, stamp)
	p.forced = p.forced || forgotten
	return forgotten
}

func (p *Pacer) arrive(now chunk.Timestamp) {
	p.advance(now)
	if p.pending.Len() == 0 {
		p.since = p.now
	}
}

// Flush makes the next decision write whatever is pending then: for a leader
// transfer, a shutdown, or a caller that waits.
func (p *Pacer) Flush() { p.forced = true }

// UserBytes counts the bytes of a user chunk's client header and data.
func (p *Pacer) UserBytes(now chunk.Timestamp, n int64) {
	p.advance(now)
	p.earn(n * p.pacing.RatioPPM / 1000)
	p.share.slot(p.now).user += n
}

// Decide says what to do now. userChunk is true if a user chunk is about to be written.
func (p *Pacer) Decide(now chunk.Timestamp, userChunk bool) Decision {
	p.advance(now)
	if p.pending.Len() == 0 {
		p.forced = false
		return Decision{Wait, Never}
	}
	cost := int64(p.pending.Bytes())
	if !userChunk {
		cost += chunk.HeadLengthMin
	}
	deadline := p.since + chunk.Timestamp(p.Window())
	early := max(p.lastWrite+chunk.Timestamp(p.pacing.IntervalMin), p.now+chunk.Timestamp(p.untilCovered(cost)))
	switch {
	case !p.forced && p.now < deadline && p.now < early:
		return Decision{Wait, min(deadline, early)}
	case userChunk:
		return Decision{Ride, p.now}
	default:
		return Decision{WriteDelta, p.now}
	}
}

// untilCovered returns the milliseconds until the tokens cover cost at the floor rate, at most a
// day.
func (p *Pacer) untilCovered(cost int64) int64 {
	missing := cost*1000 - p.milliTokens
	const day = 24 * 60 * 60 * 1000
	if missing <= 0 {
		return 0
	}
	if cost > p.pacing.TokensMax || p.pacing.FloorBytesPerSecond == 0 {
		return day
	}
	floor := p.pacing.FloorBytesPerSecond
	return min((missing+floor-1)/floor, day)
}

// Written charges n bytes of stored offsets: their part of a trailer, or a whole delta chunk. Any
// updates that did not fit are written next, without waiting.
func (p *Pacer) Written(now chunk.Timestamp, n int64) {
	p.advance(now)
	p.earn(-n * 1000)
	p.share.slot(p.now).tracking += n
	p.lastWrite = p.now
	p.forced = p.pending.Len() > 0
	p.since = p.now
}

// Carried records that a snapshot included all pending updates. The caller must call Pending.Clear.
func (p *Pacer) Carried(now chunk.Timestamp) {
	p.advance(now)
	p.lastWrite = p.now
	p.since = p.now
	p.forced = false
}

// Window returns the current maximum interval in milliseconds. A crash of the whole cluster can
// lose the stores of that period.
func (p *Pacer) Window() int64 { return window(&p.pacing, &p.share, p.now) }

// Outlook predicts a Pacer's window, assuming no further writes. The window changes as old writes
// fall out of ShareSpan.
type Outlook struct {
	pacing Pacing
	share  share
	from   chunk.Timestamp
}

// Outlook returns a prediction based on the writes so far.
func (p *Pacer) Outlook() Outlook { return Outlook{p.pacing, p.share, p.now} }

// Window returns what Pacer.Window will return at now. It returns 0 for the zero Outlook.
func (o *Outlook) Window(now chunk.Timestamp) int64 {
	if o.share.span == 0 {
		return 0
	}
	return window(&o.pacing, &o.share, max(now, o.from))
}

func window(c *Pacing, s *share, now chunk.Timestamp) int64 {
	user, tracking := s.sums(now)
	if tracking == 0 {
		return c.IntervalMax
	}
	if c.RatioPPM == 0 || user == 0 {
		return c.IntervalLongest
	}
	w := float64(c.IntervalMax) * (float64(tracking) / float64(user)) / (float64(c.RatioPPM) / 1e6)
	return int64(min(max(w, float64(c.IntervalMax)), float64(c.IntervalLongest)))
}

// Share returns the bytes of user data and of stored offsets that were written within the last
// ShareSpan, rounded to whole slots.
func (p *Pacer) Share() (user, tracking int64) { return p.share.sums(p.now) }

// Tokens returns the bytes that may be written early; debt is negative.
func (p *Pacer) Tokens() int64 { return p.milliTokens / 1000 }

func (p *Pacer) advance(now chunk.Timestamp) {
	if now <= p.now {
		return
	}
	// A day fills any budget, and a longer time might overflow.
	elapsed := min(int64(now-p.now), 24*60*60*1000)
	p.now = now
	p.earn(elapsed * p.pacing.FloorBytesPerSecond)
}

func (p *Pacer) earn(milli int64) {
	most := p.pacing.TokensMax * 1000
	p.milliTokens = min(max(p.milliTokens+milli, -most), most)
}

const shareSlots = 20

// share is a sliding window of byte counts, divided into shareSlots slots.
type share struct {
	span  int64 // milliseconds
	slots [shareSlots]shareSlot
}

type shareSlot struct {
	number         int64 // time divided by the slot's length
	user, tracking int64
}

func (s *share) slot(now chunk.Timestamp) *shareSlot {
	n := int64(now) / (s.span / shareSlots)
	at := &s.slots[uint64(n)%shareSlots]
	if at.number != n {
		*at = shareSlot{number: n}
	}
	return at
}

func (s *share) sums(now chunk.Timestamp) (user, tracking int64) {
	n := int64(now) / (s.span / shareSlots)
	for i := range s.slots {
		if at := &s.slots[i]; at.number > n-shareSlots && at.number <= n {
			user += at.user
			tracking += at.tracking
		}
	}
	return user, tracking
}
