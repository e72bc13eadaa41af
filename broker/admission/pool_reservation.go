package admission

import (
	"sync/atomic"

	"github.com/millrace/millrace/internal/wait"
)

// Reservation is one goroutine's share of a memory pool; see pool.go. It can be used again after Release.
// A nil Reservation has nothing, and ignores Release, Progress and Excuse.
type Reservation struct {
	pool    *memoryPool
	account *Account
	granted chan struct{}
	active  bool // it waits or holds; only its goroutine uses this

	moved   atomic.Int64 // when the client last made progress, in nanoseconds since Budget.began
	excused atomic.Bool

	// Guarded by pool.mu.
	state  reservationState
	lane   lane
	bytes  int64
	shared any
	since  int64  // when the state began
	ticket uint64 // its position in the queue of waiting reservations
}

type reservationState uint8

const (
	unused reservationState = iota
	waiting
	holding
)

// ReservationForRequests returns a Reservation of the memory for large requests. The channel must have a
// capacity of one. It gets a token when a call of Reserve that has failed is worth repeating.
func (a *Account) ReservationForRequests(granted chan struct{}) *Reservation {
	return &Reservation{pool: a.budget.requests, account: a, granted: granted}
}

// ReservationForConversions is like ReservationForRequests, for the bytes that a request is unpacked or converted into. They have
// a pool of their own, because the connection waits for them while it holds the request's memory.
func (a *Account) ReservationForConversions(granted chan struct{}) *Reservation {
	return &Reservation{pool: a.budget.conversions, account: a, granted: granted}
}

// ReservationForAnswers is like ReservationForRequests, but draws on the memory for large deliveries. It returns nil for a nil
// Account, whose memory is not counted.
func (a *Account) ReservationForAnswers(granted chan struct{}) *Reservation {
	if a == nil {
		return nil
	}
	return &Reservation{pool: a.budget.answers, account: a, granted: granted}
}

// ReservationForLists is like ReservationForRequests, for large answers other than deliveries.
func (a *Account) ReservationForLists(granted chan struct{}) *Reservation {
	return &Reservation{pool: a.budget.lists, account: a, granted: granted}
}

// Reserve replaces what the reservation holds by the given number of bytes. If it returns false, the reservation
// holds nothing and waits for its turn, until the next Reserve succeeds or Release is called.
//
// Reservations that name the same shared object use the same memory. shared may be nil. An amount above half
// of the pool counts as half, so that every amount can be served.
func (c *Reservation) Reserve(shared any, bytes int) bool {
	r := c.pool
	wanted := min(int64(bytes), r.size/2)
	c.active = true
	r.mu.Lock()
	defer r.mu.Unlock()
	if !c.covers(shared, wanted) {
		if c.state != waiting {
			r.remove(c)
			c.lane = r.laneOf(c.account, wanted)
		}
		c.bytes = wanted
		if len(r.waiting) > 0 || !r.fits(c.lane, wanted) {
			if c.state != waiting {
				r.enqueue(c)
			}
			r.grant()
			if c.state == waiting {
				return false
			}
		}
	}
	r.remove(c)
	c.lane = r.laneOf(c.account, wanted)
	r.hold(c, shared, wanted)
	r.grant()
	return true
}

// covers reports whether the memory is reserved already, by this reservation or by one that shares it.
func (c *Reservation) covers(shared any, bytes int64) bool {
	_, known := c.pool.shares[shared]
	return known || c.state == holding && c.shared == nil && c.bytes >= bytes
}

func (c *Reservation) wake() { wait.Signal(c.granted) }

// Release gives the memory back, or stops waiting.
func (c *Reservation) Release() {
	if c == nil || !c.active {
		return
	}
	c.active = false
	r := c.pool
	r.mu.Lock()
	defer r.mu.Unlock()
	r.remove(c)
	r.grant()
}

// Active reports whether the reservation holds memory, or waits for it.
func (c *Reservation) Active() bool { return c != nil && c.active }

// Scarce reports whether reservations wait for this kind of memory, or half of it is in use.
func (c *Reservation) Scarce() bool {
	return c.pool.waiters.Load() > 0 || c.pool.used.Load() > c.pool.size/2
}

// WidelyShared reports whether so many reservations share this one's memory that its part would need no reservation.
func (c *Reservation) WidelyShared() bool {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	s := c.pool.shareOf(c)
	return s.holders > 1 && s.bytes/int64(s.holders) <= TightBytes
}

// crowdedFrom is the number of reservations that must hold memory for a pool to count as crowded.
const crowdedFrom = 64

// Crowded reports whether many reservations hold memory of the same kind.
func (c *Reservation) Crowded() bool { return c.pool.holding.Load() >= crowdedFrom }

// Progress records that the client has sent or read a part of what the memory is for.
func (c *Reservation) Progress() {
	if c == nil {
		return
	}
	c.moved.Store(c.pool.budget.now())
	c.excused.Store(false)
}

// Excuse records that the node, not the client, is the reason why the memory is still held. Until the next Progress,
// the pool does not close this connection to free the memory, unless the client stops reading its socket.
func (c *Reservation) Excuse() {
	if c != nil {
		c.excused.Store(true)
	}
}
