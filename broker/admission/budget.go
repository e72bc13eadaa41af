package admission

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// This file bounds how much of a node's memory client connections may hold.
//
// A connection holds memory while the node waits for its client: incomplete requests and unread responses.
// A Budget bounds the total. When it is exceeded, the Budget closes connections of the tenant (a user in a
// virtual host) that holds most, first those that have held the most for the longest. Prompt clients hold
// little, briefly, and so are spared. Large amounts are reserved first, and counted apart; see pool.go.
//
// SendTimeout is the write timeout for a client that stops reading.
//
// A Budget knows no protocol. Each Account has a callback that closes its connection. Read
// Budget first, then Account.

// Budget is the memory that all connections of a node may hold together.
type Budget struct {
	max         int64
	began       time.Time
	held        atomic.Int64
	disconnects atomic.Uint64

	requests, conversions, answers, lists *memoryPool
	// relieving is true while a caller chooses connections to close. Other callers don't wait for
	// it.
	relieving atomic.Bool
	// again is the earliest time of the next choice, in nanoseconds since began.
	again atomic.Int64

	mu       sync.Mutex // guards accounts and Account.dropped
	accounts map[*Account]struct{}
}

const (
	// relievedPercent is the usage at which closing stops. The headroom keeps the next few bytes
	// from closing another connection.
	relievedPercent = 90
	// chooseEvery is the pause after a choice that found nothing to close. Choosing among 10,000
	// connections takes about a millisecond.
	chooseEvery = 20 * time.Millisecond
	// smallBytes is the largest amount that is not counted, so that idle connections and short
	// requests don't touch the shared counter. For 10,000 connections that is 40 MiB per Use.
	smallBytes = 4 << 10
	// tightPercent is the usage from which connections save memory; see Account.Tight.
	tightPercent = 60
)

// NewBudget returns a budget of the given size.
func NewBudget(bytes int64) *Budget {
	b := &Budget{max: bytes, began: time.Now(), accounts: map[*Account]struct{}{}}
	b.requests = newMemoryPool(b)
	b.conversions = newMemoryPool(b)
	b.answers = newMemoryPool(b)
	b.lists = newMemoryPool(b)
	return b
}

// Max is the budget's size in bytes.
func (b *Budget) Max() int64 { return b.max }

// Held is how many bytes are in use, including reserved ones.
func (b *Budget) Held() int64 {
	return b.held.Load() + b.requests.used.Load() + b.conversions.used.Load() + b.answers.used.Load() + b.lists.used.Load()
}

// Waiting counts the reservations that wait for memory.
func (b *Budget) Waiting() int64 {
	return b.requests.waiters.Load() + b.conversions.waiters.Load() + b.answers.waiters.Load() + b.lists.waiters.Load()
}

// Disconnects counts the connections that were closed to free memory.
func (b *Budget) Disconnects() uint64 { return b.disconnects.Load() }

// Add counts bytes that wait for the node rather than a client, such as messages that are not on
// disk yet. A negative value releases them.
func (b *Budget) Add(bytes int64) { b.add(bytes) }

func (b *Budget) add(bytes int64) {
	if b.held.Add(bytes) > b.max && bytes > 0 {
		b.relieve()
	}
}

// now is the time since the budget began, in nanoseconds.
func (b *Budget) now() int64 { return int64(time.Since(b.began)) }

// relieve closes connections until what is left fits.
func (b *Budget) relieve() {
	now := b.now()
	if now < b.again.Load() || !b.relieving.CompareAndSwap(false, true) {
		return
	}
	defer b.relieving.Store(false)
	victims := b.choose(now)
	if len(victims) == 0 {
		b.again.Store(now + int64(chooseEvery))
	}
	for _, victim := range victims {
		b.disconnects.Add(1)
		go victim.disconnect() // the caller may hold a lock that disconnect needs
	}
}

// close closes the connections that are not being closed already.
func (b *Budget) close(accounts []*Account) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, a := range accounts {
		if !a.dropped {
			a.dropped = true
			b.disconnects.Add(1)
			go a.disconnect()
		}
	}
}

// choose marks the accounts to close. Each is the one with the highest weight (bytes × time without progress)
// of the tenant that then holds most. Accounts marked earlier count as freed, although closing takes a moment.
func (b *Budget) choose(now int64) []*Account {
	type load struct {
		account *Account
		bytes   int64
		weight  float64
		tenant  int64 // the bytes of this account, and of its tenant's accounts with less weight
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	left := b.held.Load()
	loads := []load(nil)
	for a := range b.accounts {
		bytes, weight := a.load(now)
		switch {
		case bytes == 0:
		case a.dropped:
			left -= bytes
		default:
			loads = append(loads, load{account: a, bytes: bytes, weight: weight})
		}
	}
	if left <= b.max {
		return nil
	}
	slices.SortFunc(loads, func(x, y load) int { return cmp.Compare(x.weight, y.weight) })
	tenants := map[string]int64{}
	for i, l := range loads {
		name := l.account.tenantName()
		tenants[name] += l.bytes
		loads[i].tenant = tenants[name]
	}
	slices.SortFunc(loads, func(x, y load) int { return cmp.Compare(y.tenant, x.tenant) })
	var victims []*Account
	for _, l := range loads {
		if left <= b.max/100*relievedPercent {
			break
		}
		l.account.dropped = true
		victims = append(victims, l.account)
		left -= l.bytes
	}
	return victims
}
