package admission

import (
	"sync/atomic"
	"time"
)

// A Use is what a connection holds memory for.
type Use int

const (
	// Received counts requests that are incomplete or not yet executed.
	Received Use = iota
	// Queued counts responses that wait for earlier ones.
	Queued
	// Answered counts response bytes that the client has not read.
	Answered
	// Declared counts the state of publishers and consumers, and of the streams that they use.
	Declared
	uses
)

// Account is one connection's part of a budget. Each Use belongs to one goroutine at
// a time. A nil Account counts nothing.
type Account struct {
	budget     *Budget
	disconnect func()
	held       [uses]atomic.Int64
	// since is when the client last made progress, in nanoseconds since Budget.began.
	since   [uses]atomic.Int64
	tenant  atomic.Pointer[string] // nil before the login
	dropped bool                   // chosen to be closed
}

const (
	// LargeBytes is the size above which memory is always reserved first.
	LargeBytes = 128 << 10
	// TightBytes replaces LargeBytes while memory is tight. Connections then also limit each read and write to this
	// size.
	TightBytes = 16 << 10
)

// Open returns the account of a new connection. disconnect closes the connection; it may be
// called after Close.
func (b *Budget) Open(disconnect func()) *Account {
	a := &Account{budget: b, disconnect: disconnect}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.accounts[a] = struct{}{}
	return a
}

// SetTenant sets the user and virtual host that the connection's memory counts against. A user of the
// HTTP ports has no virtual host.
func (a *Account) SetTenant(user, vhost string) { a.tenant.Store(new(user + "\x00" + vhost)) }

func (a *Account) tenantName() string {
	if name := a.tenant.Load(); name != nil {
		return *name
	}
	return ""
}

// Tight reports whether much of the budget is in use, or requests wait for memory. Connections then keep
// their buffers small, so that many more of them fit before one is closed.
func (a *Account) Tight() bool {
	return a != nil && (a.budget.held.Load() > a.budget.max/100*tightPercent || a.budget.requests.waiters.Load() > 0)
}

// Large reports whether an allocation of this size must first get a Reservation.
func (a *Account) Large(bytes int) bool {
	return a != nil && (bytes > LargeBytes || bytes > TightBytes && a.Tight())
}

// Hold says how many bytes the connection holds for a use now.
func (a *Account) Hold(use Use, bytes int) {
	if a == nil {
		return
	}
	now := int64(bytes)
	if bytes <= smallBytes {
		now = 0
	}
	was := a.held[use].Load()
	if now == was {
		return
	}
	if was == 0 {
		a.since[use].Store(a.budget.now())
	}
	a.held[use].Store(now)
	a.budget.add(now - was)
}

// Progress records that the client completed a request or read part of a response.
func (a *Account) Progress(use Use) {
	if a != nil && a.held[use].Load() > 0 {
		a.since[use].Store(a.budget.now())
	}
}

// progress is Progress for a caller that has already read the clock.
func (a *Account) progress(use Use, at time.Time) {
	if a != nil && a.held[use].Load() > 0 {
		a.since[use].Store(int64(at.Sub(a.budget.began)))
	}
}

// Dropped reports whether the budget closed the connection to free memory.
func (a *Account) Dropped() bool {
	if a == nil {
		return false
	}
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	return a.dropped
}

// Close gives everything back, once the connection has ended.
func (a *Account) Close() {
	if a == nil {
		return
	}
	for use := range uses {
		a.Hold(use, 0)
	}
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	delete(a.budget.accounts, a)
}

// unread reports whether the client has left an answer unread for a while.
func (a *Account) unread(now int64) bool {
	return a.held[Answered].Load() > 0 && now-a.since[Answered].Load() >= int64(keptMin)
}

// load returns the bytes that the connection holds, and their weight: bytes × time without
// progress.
func (a *Account) load(now int64) (bytes int64, weight float64) {
	for use := range uses {
		held := a.held[use].Load()
		bytes += held
		weight += float64(held) * float64(max(now-a.since[use].Load(), 1))
	}
	return bytes, weight
}
