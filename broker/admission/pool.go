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
// 10 MB before the first one is closed. So a connection makes a Claim on a room, and waits if that
// is full. Requests, deliveries and the lists of the HTTP ports have a room each. So neither publishers that
// an alarm holds nor a busy dashboard can stop consumers.
//
// The tenant with the least memory goes first, and a quarter of the
// room is kept for tenants with little. If a claim waits all the same, the room closes connections
// of a tenant that has more, or ones that have stalled. A tenant's small, medium and large
// claims wait in lanes of their own, and each lane may use the kept quarter.

const (
	// A room has 1/poolPart of the budget's size.
	poolPart = 2
	// lightPart says which part of a room is kept for tenants that use no more than that.
	lightPart = 4
	// waitMax is how long a claim waits before the room closes connections for it.
	waitMax = time.Second
	// keptMin is how long a connection may keep its memory before it is closed for another tenant.
	keptMin = 2 * time.Second
	// stalledAfter is how long its client may make no progress before it is closed for any tenant.
	stalledAfter = 10 * time.Second
	// evictEvery is how often a room checks these times while claims wait.
	evictEvery = 250 * time.Millisecond
)

// memoryPool is the memory for one kind of large things.
type memoryPool struct {
	budget  *Budget
	size    int64
	used    atomic.Int64 // changes under mu
	waiters atomic.Int64 // changes under mu
	holding atomic.Int64 // the number of holders

	mu       sync.Mutex // guards the fields below, and those of the claims
	lanes    map[lane]int64
	waiting  map[lane][]*Claim // oldest first
	holders  map[*Claim]struct{}
	shares   map[any]share
	tickets  uint64
	watching bool // the timer for evict is set
}

// lane holds one tenant's claims of similar size. So its small ones go before its large ones.
type lane struct {
	tenant string
	size   int // 0 is small, 1 medium and 2 large
}

// laneStep is the factor between the room and its largest medium claim, and between that and its largest small one.
const laneStep = 16

func (r *memoryPool) laneOf(a *Account, bytes int64) lane {
	l := lane{tenant: a.tenantName()}
	for most := r.size / laneStep / laneStep; l.size < 2 && bytes > most; most *= laneStep {
		l.size++
	}
	return l
}

// share is memory that several claims use. It counts once, for the lane of the first.
type share struct {
	bytes   int64
	lane    lane
	holders int
}

func newMemoryPool(b *Budget) *memoryPool {
	return &memoryPool{
		budget: b, size: b.max / poolPart,
		lanes: map[lane]int64{}, waiting: map[lane][]*Claim{}, holders: map[*Claim]struct{}{}, shares: map[any]share{},
	}
}

// fits reports whether a lane may have more bytes now.
func (r *memoryPool) fits(l lane, bytes int64) bool {
	free, has := r.size-r.used.Load()-bytes, r.lanes[l]
	return free >= r.size/lightPart || free >= 0 && (has == 0 || has+bytes <= r.size/lightPart)
}

// total returns what a tenant holds in its three lanes.
func (r *memoryPool) total(tenant string) int64 {
	return r.lanes[lane{tenant, 0}] + r.lanes[lane{tenant, 1}] + r.lanes[lane{tenant, 2}]
}

// next returns the waiting claim whose tenant would have least, or nil.
func (r *memoryPool) next() (first *Claim) {
	after := func(c *Claim) int64 { return r.total(c.lane.tenant) + c.bytes }
	for _, queue := range r.waiting {
		if c := queue[0]; first == nil || cmp.Or(cmp.Compare(after(c), after(first)), cmp.Compare(c.ticket, first.ticket)) < 0 {
			first = c
		}
	}
	return first
}

func (r *memoryPool) enqueue(c *Claim) {
	r.tickets++
	c.state = waiting
	c.ticket = r.tickets
	c.since = r.budget.now()
	r.waiting[c.lane] = append(r.waiting[c.lane], c)
	r.waiters.Add(1)
}

// grant serves waiting claims for as long as the next one fits.
func (r *memoryPool) grant() {
	for c := r.next(); c != nil; c = r.next() {
		if !r.fits(c.lane, c.bytes) {
			r.watch()
			return
		}
		r.remove(c)
		r.hold(c, nil, c.bytes)
		c.wake()
	}
}

// hold gives memory to a claim that has none. shared may be nil.
func (r *memoryPool) hold(c *Claim, shared any, bytes int64) {
	c.state = holding
	c.shared = shared
	c.bytes = bytes
	c.since = r.budget.now()
	c.moved.Store(c.since)
	c.excused.Store(false)
	r.holders[c] = struct{}{}
	r.holding.Add(1)
	s, known := r.shares[shared]
	if !known {
		s = share{bytes: bytes, lane: c.lane}
		r.count(s.lane, s.bytes)
	}
	if shared != nil {
		s.holders++
		r.shares[shared] = s
	}
}

// remove takes a claim's memory, or its place in the queue.
func (r *memoryPool) remove(c *Claim) {
	switch c.state {
	case waiting:
		queue := r.waiting[c.lane]
		at := slices.Index(queue, c)
		r.waiting[c.lane] = slices.Delete(queue, at, at+1)
		if len(queue) == 1 {
			delete(r.waiting, c.lane)
		}
		r.waiters.Add(-1)
	case holding:
		delete(r.holders, c)
		r.holding.Add(-1)
		s := r.shareOf(c)
		if s.holders > 1 {
			s.holders--
			r.shares[c.shared] = s
		} else {
			delete(r.shares, c.shared)
			r.count(s.lane, -s.bytes)
		}
	}
	c.state = unused
	c.shared = nil
}

func (r *memoryPool) shareOf(c *Claim) share {
	if c.shared == nil {
		return share{c.bytes, c.lane, 1}
	}
	return r.shares[c.shared]
}

func (r *memoryPool) count(l lane, bytes int64) {
	r.used.Add(bytes)
	r.lanes[l] += bytes
	if r.lanes[l] == 0 {
		delete(r.lanes, l)
	}
}

func (r *memoryPool) watch() {
	if !r.watching {
		r.watching = true
		time.AfterFunc(evictEvery, r.evict)
	}
}

// evict closes connections for the next claim, if that has waited long enough.
func (r *memoryPool) evict() {
	var victims []*Account
	r.mu.Lock()
	r.watching = false
	if c := r.next(); c != nil {
		victims = r.victims(c, r.budget.now())
		r.watch()
	}
	r.mu.Unlock()
	r.budget.close(victims)
}

// victims returns the connections to close for a waiting claim. Those of the tenant with the most memory
// go first, and among them the ones that have made no progress for longest. A tenant's only claim goes
// only if it has stalled. Otherwise many slow tenants would close each other, and none would finish.
func (r *memoryPool) victims(waiter *Claim, now int64) (accounts []*Account) {
	if now-waiter.since < int64(waitMax) {
		return nil
	}
	type candidate struct {
		*Claim
		tenantHas, stalled int64
	}
	var all []candidate
	has := r.total(waiter.lane.tenant)
	for c := range r.holders {
		one := candidate{c, r.total(c.lane.tenant), now - c.moved.Load()}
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
		s := r.shareOf(c.Claim)
		freed += s.bytes/int64(s.holders) + 1
		accounts = append(accounts, c.account)
	}
	return accounts
}
