package admission

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// closed collects the names of connections that were closed for others.
type closed struct {
	sync.Mutex
	names []string
}

func (c *closed) open(b *Budget, name string) *Account {
	return b.Open(func() {
		c.Lock()
		defer c.Unlock()
		c.names = append(c.names, name)
	})
}

func (c *closed) list() []string {
	synctest.Wait()
	c.Lock()
	defer c.Unlock()
	slices.Sort(c.names)
	return c.names
}

// Only the connection that holds the most for the longest is closed.
func TestBudget_closesThoseWhoKeepItWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, gone := NewBudget(1<<20), &closed{}
		half := gone.open(b, "half a frame")
		half.Hold(Received, 400<<10)
		time.Sleep(5 * time.Second)
		unread := gone.open(b, "unread answer")
		unread.Hold(Answered, 300<<10)
		busy := gone.open(b, "busy")
		busy.Hold(Received, 300<<10)
		for range 10 {
			time.Sleep(time.Second)
			busy.Progress(Received)
		}
		if list := gone.list(); len(list) > 0 {
			t.Fatalf("%q are closed though all fits", list)
		}
		idle := gone.open(b, "idle")
		idle.Hold(Answered, 100<<10)
		if list := gone.list(); !slices.Equal(list, []string{"half a frame"}) {
			t.Fatalf("closed: %q", list)
		}
		// A chosen connection's memory counts as freed before it has closed.
		idle.Hold(Answered, 120<<10)
		if list := gone.list(); len(list) != 1 || !half.Dropped() || idle.Dropped() {
			t.Fatalf("closed: %q", list)
		}
		for _, a := range []*Account{half, unread, busy, idle} {
			a.Close()
		}
		if b.Held() != 0 || b.Disconnects() != 1 {
			t.Errorf("%d bytes are held at the end; %d were closed", b.Held(), b.Disconnects())
		}
	})
}

// The node's own backlog counts, but a connection that holds nothing is never closed.
func TestBudget_unconfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, gone := NewBudget(1<<20), &closed{}
		quiet, slow := gone.open(b, "quiet"), gone.open(b, "slow")
		quiet.Hold(Received, smallBytes)
		b.Add(2 << 20)
		if list := gone.list(); len(list) > 0 {
			t.Fatalf("closed: %q", list)
		}
		time.Sleep(time.Second)
		slow.Hold(Answered, 64<<10)
		if list := gone.list(); !slices.Equal(list, []string{"slow"}) {
			t.Fatalf("closed: %q", list)
		}
	})
}

func TestAccount_nilCountsNothing(t *testing.T) {
	var a *Account
	a.Hold(Queued, 1<<20)
	a.Progress(Queued)
	a.Close()
	if a.Dropped() {
		t.Error("nobody is closed")
	}
}
