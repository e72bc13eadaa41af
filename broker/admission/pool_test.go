package admission

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// A tenancy has memory pools of 8 MiB.
type tenancy struct {
	*Budget
	gone closed
}

func inTenancy(t *testing.T, test func(*testing.T, *tenancy)) {
	synctest.Test(t, func(t *testing.T) { test(t, &tenancy{Budget: NewBudget(16 << 20)}) })
}

// reservation reserves MiB for a new connection. The first letter of its name is its tenant.
func (b *tenancy) reservation(t *testing.T, name string, shared any, mib int, want bool) *Reservation {
	t.Helper()
	a := b.gone.open(b.Budget, name)
	a.SetTenant(name[:1], "/")
	c := a.ReservationForAnswers(make(chan struct{}, 1))
	t.Cleanup(c.Release)
	if got := c.Reserve(shared, mib<<20); got != want {
		t.Fatalf("%s has its memory: %v", name, got)
	}
	return c
}

func (b *tenancy) wantClosedAfter(t *testing.T, wait time.Duration, names ...string) {
	t.Helper()
	time.Sleep(wait)
	if got := b.gone.list(); !slices.Equal(got, names) {
		t.Fatalf("closed: %q, want %q", got, names)
	}
}

func TestPool_tenantWithLeastGoesFirst(t *testing.T) {
	inTenancy(t, func(t *testing.T, b *tenancy) {
		a1 := b.reservation(t, "a1", nil, 3, true)
		b.reservation(t, "a2", nil, 3, true)
		a3 := b.reservation(t, "a3", nil, 1, false) // the last quarter is for others
		b1 := b.reservation(t, "b1", nil, 2, true)
		c1 := b.reservation(t, "c1", nil, 3, false)
		a1.Release()
		if len(a3.granted) != 0 || len(c1.granted) != 1 || !c1.Reserve(nil, 3<<20) {
			t.Fatal("the tenant without memory has not got it")
		}
		b1.Release()
		c1.Release()
		if len(a3.granted) != 1 || b.Held() != 4<<20 || b.Waiting() != 0 {
			t.Errorf("%d bytes are held, and %d reservations wait", b.Held(), b.Waiting())
		}
	})
}

// Most clusters have one tenant, so its stalled large frames must not stop its ordinary ones.
func TestPool_smallReservationsPassLargeOnesOfTheirTenant(t *testing.T) {
	inTenancy(t, func(t *testing.T, b *tenancy) {
		b.reservation(t, "a1", nil, 3, true)
		b.reservation(t, "a2", nil, 3, true)
		b.reservation(t, "a3", nil, 3, false)
		for _, bytes := range []int{20 << 10, 300 << 10} {
			a := b.gone.open(b.Budget, "a small")
			a.SetTenant("a", "/")
			c := a.ReservationForAnswers(make(chan struct{}, 1))
			t.Cleanup(c.Release)
			if !c.Reserve(nil, bytes) {
				t.Errorf("%d bytes wait behind large reservations", bytes)
			}
		}
	})
}

func TestPool_closesForAnotherTenantWhateverTheSizes(t *testing.T) {
	inTenancy(t, func(t *testing.T, b *tenancy) {
		b.reservation(t, "a large", nil, 4, true)
		for range 4 {
			a := b.gone.open(b.Budget, "a medium")
			a.SetTenant("a", "/")
			c := a.ReservationForAnswers(make(chan struct{}, 1))
			t.Cleanup(c.Release)
			c.Reserve(nil, 512<<10)
		}
		b.reservation(t, "b", nil, 3, false)
		time.Sleep(keptMin + time.Second)
		if len(b.gone.list()) == 0 {
			t.Error("no connection of the tenant with most memory was closed")
		}
	})
}

func TestPool_sharedMemoryCountsOnce(t *testing.T) {
	inTenancy(t, func(t *testing.T, b *tenancy) {
		first := b.reservation(t, "a1", "chunk", 100, true) // counts as half of the pool
		b.reservation(t, "a2", nil, 4, false).Release()
		second := b.reservation(t, "a3", "chunk", 100, true)
		first.Release()
		if b.Held() != 4<<20 {
			t.Errorf("%d bytes are held for the second", b.Held())
		}
		second.Release()
		if b.Held() != 0 {
			t.Errorf("%d bytes are held for nobody", b.Held())
		}
	})
}

func TestPool_closesForAnotherTenant(t *testing.T) {
	inTenancy(t, func(t *testing.T, b *tenancy) {
		b.reservation(t, "a alarm", nil, 2, true).Excuse()
		b.reservation(t, "b slow", nil, 2, true)
		b.reservation(t, "a slowest", nil, 2, true)
		b.reservation(t, "c slow", nil, 2, true)
		b.reservation(t, "d", nil, 2, false)
		b.wantClosedAfter(t, keptMin-time.Millisecond)
		b.wantClosedAfter(t, time.Second, "a slowest")
	})
}

func TestPool_sparesTheOnlyReservationOfASlowTenant(t *testing.T) {
	inTenancy(t, func(t *testing.T, b *tenancy) {
		b.reservation(t, "a", nil, 4, true)
		b.reservation(t, "b", nil, 4, true)
		b.reservation(t, "c", nil, 1, false)
		b.wantClosedAfter(t, stalledAfter-time.Second)
	})
}

func TestPool_excusesNoClientThatDoesNotRead(t *testing.T) {
	inTenancy(t, func(t *testing.T, b *tenancy) {
		b.reservation(t, "a alarm", nil, 3, true).Excuse()
		deaf := b.reservation(t, "a deaf", nil, 3, true)
		deaf.Excuse()
		deaf.account.Hold(Answered, 100<<10)
		b.reservation(t, "b", nil, 3, false)
		b.wantClosedAfter(t, keptMin+time.Second, "a deaf")
	})
}

func TestPool_closesOnlyStalledOnesForTheSameTenant(t *testing.T) {
	inTenancy(t, func(t *testing.T, b *tenancy) {
		slow := b.reservation(t, "a slow", nil, 3, true)
		b.reservation(t, "a stalled", nil, 3, true)
		b.reservation(t, "a", nil, 3, false)
		b.wantClosedAfter(t, stalledAfter-time.Second)
		slow.Progress()
		b.wantClosedAfter(t, 2*time.Second, "a stalled")
	})
}

// An old connection with a few consumers weighs more than each of many new ones.
func TestBudget_closesTheTenantThatHoldsMost(t *testing.T) {
	inTenancy(t, func(t *testing.T, b *tenancy) {
		b.reservation(t, "old", nil, 0, true).account.Hold(Declared, 100<<10)
		time.Sleep(time.Hour)
		for range 17 {
			b.reservation(t, "new", nil, 0, true).account.Hold(Declared, 1<<20)
		}
		if gone := b.gone.list(); len(gone) == 0 || slices.Contains(gone, "old") {
			t.Errorf("closed: %q", gone)
		}
	})
}
