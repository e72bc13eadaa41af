package admission

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// This file lets connections reserve large amounts of memory before they use them.
//
// Closing connections afterwards is too late for those: 400 consumers can each copy a message of
// 10 MB before the first one is closed. So a connection makes a Reservation in a memory pool, and waits
// if the pool is full. Requests, deliveries and lists have a pool each. So
// neither publishers that a memory or disk alarm blocks nor a busy dashboard can stop consumers.
//
// A tenant is a user in a virtual host. The tenant with the least memory goes first, and a quarter of the
// pool is kept for tenants that hold little. If a reservation waits all the same, the pool closes connections of
// a tenant that has more, or ones that have stalled. A tenant's small, medium and large reservations wait in
// separate lanes, and each lane may use the kept quarter.

const (
	// Each memory pool has 1/poolPart of the budget's size.
	poolPart = 2
	// A pool keeps 1/lightPart of its memory for tenants that use no more than that amount.
	lightPart = 4
	// waitMax is how long a reservation waits before the pool closes connections for it.
	waitMax = time.Second
	// keptMin is how long a connection may keep its memory before it is closed for another tenant.
	keptMin = 2 * time.Second
	// stalledAfter is how long its client may make no progress before it is closed for any tenant.
	stalledAfter = 10 * time.Second
	// evictEvery is how often a pool looks for connections to close while reservations wait.
	evictEvery = 250 * time.Millisecond
)

// memoryPool is the memory for one kind of large allocation: requests, their conversions, deliveries or lists.
type memoryPool struct {
	budget  *Budget
	size    int64
	used    atomic.Int64 // changes under mu
	waiters atomic.Int64 // changes under mu
	holding atomic.Int64 // the number of holders

	mu       sync.Mutex // guards the fields below, and those of the reservations
	lanes    map[lane]int64
	waiting  map[lane][]*Reservation // oldest first
	holders  map[*Reservation]struct{}
	shares   map[any]share
	tickets  uint64
	watching bool // the timer for evict is set
}

// lane holds one tenant's reservations of similar size. So its small ones go before its large ones.
type lane struct {
	tenant string
	size   int // 0 is small, 1 medium and 2 large
}

// laneStep sets the size classes. A medium reservation is at most 1/laneStep of the pool, and a small reservation
// at most 1/laneStep of the largest medium one.
const laneStep = 16

func (p *memoryPool) laneOf(a *Account, bytes int64) lane {
	l := lane{tenant: a.tenantName()}
	for most := p.size / laneStep / laneStep; l.size < 2 && bytes > most; most *= laneStep {
		l.size++
	}
	return l
}

// share is memory that several reservations use, such as one chunk that many consumers send. It is counted only once, in
// the lane of the reservation that reserved it first.
type share struct {
	bytes   int64
	lane    lane
	holders int
}

func newMemoryPool(b *Budget) *memoryPool {
	return &memoryPool{
		budget: b, size: b.max / poolPart,
		lanes: map[lane]int64{}, waiting: map[lane][]*Reservation{}, holders: map[*Reservation]struct{}{}, shares: map[any]share{},
	}
}

// fits reports whether a lane may have more bytes now.
func (p *memoryPool) fits(l lane, bytes int64) bool {
	free := p.size - p.used.Load() - bytes
	has := p.lanes[l]
	return free >= p.size/lightPart || free >= 0 && (has == 0 || has+bytes <= p.size/lightPart)
}

// total returns what a tenant holds in its three lanes.
func (p *memoryPool) total(tenant string) int64 {
	return p.lanes[lane{tenant, 0}] + p.lanes[lane{tenant, 1}] + p.lanes[lane{tenant, 2}]
}

// next returns the waiting reservation whose tenant would hold the least memory, or nil.
func (p *memoryPool) next() (first *Reservation) {
	after := func(c *Reservation) int64 { return p.total(c.lane.tenant) + c.bytes }
	for _, queue := range p.waiting {
		if c := queue[0]; first == nil || cmp.Or(cmp.Compare(after(c), after(first)), cmp.Compare(c.ticket, first.ticket)) < 0 {
			first = c
		}
	}
	return first
}

func (p *memoryPool) enqueue(c *Reservation) {
	p.tickets++
	c.state = waiting
	c.ticket = p.tickets
	c.since = p.budget.now()
	p.waiting[c.lane] = append(p.waiting[c.lane], c)
	p.waiters.Add(1)
}

// grant serves waiting reservations for as long as the next one fits.
func (p *memoryPool) grant() {
	for c := p.next(); c != nil; c = p.next() {
		if !p.fits(c.lane, c.bytes) {
			p.watch()
			return
		}
		p.remove(c)
		p.hold(c, nil, c.bytes)
		c.wake()
	}
}

// hold gives memory to a reservation that has none. shared may be nil.
func (p *memoryPool) hold(c *Reservation, shared any, bytes int64) {
	c.state = holding
	c.shared = shared
	c.bytes = bytes
	c.since = p.budget.now()
	c.moved.Store(c.since)
	c.excused.Store(false)
	p.holders[c] = struct{}{}
	p.holding.Add(1)
	s, known := p.shares[shared]
	if !known {
		s = share{bytes: bytes, lane: c.lane}
		p.count(s.lane, s.bytes)
	}
	if shared != nil {
		s.holders++
		p.shares[shared] = s
	}
}

// remove takes a reservation's memory, or its place in the queue.
func (p *memoryPool) remove(c *Reservation) {
	switch c.state {
	case waiting:
		queue := p.waiting[c.lane]
		at := slices.Index(queue, c)
		p.waiting[c.lane] = slices.Delete(queue, at, at+1)
		if len(queue) == 1 {
			delete(p.waiting, c.lane)
		}
		p.waiters.Add(-1)
	case holding:
		delete(p.holders, c)
		p.holding.Add(-1)
		s := p.shareOf(c)
		if s.holders > 1 {
			s.holders--
			p.shares[c.shared] = s
		} else {
			delete(p.shares, c.shared)
			p.count(s.lane, -s.bytes)
		}
	}
	c.state = unused
	c.shared = nil
}

func (p *memoryPool) shareOf(c *Reservation) share {
	if c.shared == nil {
		return share{c.bytes, c.lane, 1}
	}
	return p.shares[c.shared]
}

func (p *memoryPool) count(l lane, bytes int64) {
	p.used.Add(bytes)
	p.lanes[l] += bytes
	if p.lanes[l] == 0 {
		delete(p.lanes, l)
	}
}

func (p *memoryPool) watch() {
	if !p.watching {
		p.watching = true
		time.AfterFunc(evictEvery, p.evict)
	}
}

// evict closes connections for the next reservation, if that has waited long enough.
func (p *memoryPool) evict() {
	var victims []*Account
	p.mu.Lock()
	p.watching = false
	if c := p.next(); c != nil {
		victims = p.victims(c, p.budget.now())
		p.watch()
	}
	p.mu.Unlock()
	p.budget.close(victims)
}

// victims returns the connections to close for a waiting reservation. Those of the tenant with the most memory
// go first, and among them the ones that have made no progress for longest. A tenant's only reservation goes
// only if it has stalled. Otherwise many slow tenants would close each other, and none would finish.
func (p *memoryPool) victims(waiter *Reservation, now int64) (accounts []*Account) {
	if now-waiter.since < int64(waitMax) {
		return nil
	}
	type candidate struct {
		*Reservation
		tenantHas, stalled int64
	}
	var all []candidate
	has := p.total(waiter.lane.tenant)
	for c := range p.holders {
		one := candidate{c, p.total(c.lane.tenant), now - c.moved.Load()}
		hasMore := c.lane.tenant != waiter.lane.tenant && one.tenantHas > max(has+waiter.bytes, c.bytes)
		excused := c.excused.Load() && !c.account.unread(now)
		if !excused && (hasMore && now-c.since >= int64(keptMin) || one.stalled >= int64(stalledAfter)) {
			all = append(all, one)
		}
	}
	slices.SortFunc(all, func(x, y candidate) int {
		return cmp.Or(cmp.Compare(y.tenantHas, x.tenantHas), cmp.Compare(y.stalled, x.stalled))
	})
	freed := int64(0)
	for _, c := range all {
		if freed >= waiter.bytes {
			break
		}
		s := p.shareOf(c.Reservation)
		freed += s.bytes/int64(s.holders) + 1
		accounts = append(accounts, c.account)
	}
	return accounts
}
