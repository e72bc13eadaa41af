package tracking

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

func newTimedLog(t testing.TB, caps Caps) *testLog {
	l := newTestLog(t, caps)
	l.now = 100 * abandonedAfter
	l.write(chunk.Delta, 0, AppendTimesStart(nil, l.now))
	return l
}

func (l *testLog) evict(uses Uses) []Victim {
	return l.pending.Evict(l.state, func(name string) Use { return uses[name] }, l.now)
}

func TestEvict_order(t *testing.T) {
	const day = 24 * hour
	names := []struct { // in the order in which they must go
		name         string
		length, idle chunk.Timestamp
		use          Use
		established  bool
	}{
		{"abandoned first", day, 9 * day, Unused, false},
		{"abandoned", 0, 7 * day, Unused, false},
		{"once", 0, 10, Unused, false},
		{"a minute", minute, 6 * day, Unused, false},
		{"an hour", hour, 0, Unused, false},
		{"a day", day, 6 * day, Unused, true},
		{"accessed", 0, 0, Accessed, false}, // it has the one place for the youngest names too
		{"subscribed", 0, 8 * day, Subscribed, false},
	}
	l := newTimedLog(t, Caps{Offsets: len(names)})
	uses := Uses{}
	for _, n := range slices.Backward(names) {
		l.store(n.name, 1)
		l.pending.CopyUse(l.state, n.name, TimeOfUse{l.now - n.idle - n.length, l.now - n.idle}, l.now)
		uses[n.name] = n.use
	}
	l.delta()
	l.times()
	for i, n := range names {
		uses[fmt.Sprint(i)] = Subscribed
		l.store(fmt.Sprint(i), 1)
		l.pending.CopyUse(l.state, fmt.Sprint(i), TimeOfUse{l.now - 1, l.now}, l.now)
		if v := l.evict(uses); len(v) != 1 || v[0].Name != n.name || v[0].Established(l.now) != n.established {
			t.Fatalf("evicted %+v, want %+v", v, n)
		}
		l.delta()
	}
}

// A stream that is full of established names keeps its youngest ones, so that a job which has run once finds its offset
// the second time. A flood costs it only a quarter of the others, however often those are written.
func TestEvict_admitsANewName(t *testing.T) {
	l := newTimedLog(t, Caps{Offsets: 100})
	for offset := range chunk.Offset(2) {
		for i := range 100 {
			l.store(fmt.Sprint("old", i), offset)
		}
		l.delta()
		l.now += 2 * hour
	}
	established := 0
	for i := range 50 {
		l.store(fmt.Sprint("new", i), 1)
		if l.evict(nil)[0].Established(l.now) {
			established++
		}
		l.delta()
		if size := len(l.records[len(l.records)-1].payload); size > 30 {
			t.Fatalf("new name %d takes %d bytes", i, size)
		}
		for young := max(i-24, 0); young <= i; young++ {
			if _, ok := l.state.Offset(fmt.Append(nil, "new", young)); !ok {
				t.Fatalf("new name %d has evicted new name %d", i, young)
			}
		}
		l.now++
		for busy := 50; busy < 100; busy++ {
			l.store(fmt.Sprint("old", busy), chunk.Offset(2+i))
		}
		l.delta()
	}
	if established != 25 {
		t.Errorf("%d established names are evicted", established)
	}
}

// The youngest names must not take all the places that the names in use leave.
func TestEvict_keepsAStoppedConsumerBesideManyInUse(t *testing.T) {
	for _, c := range []struct{ subscribed, accessed int }{{75, 0}, {90, 0}, {50, 25}, {0, 99}} {
		l := newTimedLog(t, Caps{Offsets: 100})
		uses := Uses{}
		for i := range c.subscribed {
			uses[fmt.Sprint("busy", i)] = Subscribed
		}
		for i := range c.accessed {
			uses[fmt.Sprint("open", i)] = Accessed
		}
		for name := range uses {
			l.store(name, 1)
		}
		for offset := range chunk.Offset(2) {
			l.store("stopped", offset)
			l.delta()
			l.now += minute
		}
		for i := range 300 {
			l.now++
			l.store(fmt.Sprint("throwaway", i), 1)
			l.evict(uses)
			l.delta()
		}
		if _, ok := l.state.Offset([]byte("stopped")); !ok {
			t.Errorf("beside %+v, the stopped consumer is evicted", c)
		}
	}
}

// Bursts of new names reach the log in deltas, snapshots and the barrier of a follower that takes over, while their
// connections may stay open. Every replica keeps the subscribed names, and those of the stopped consumers.
func TestEvict_keepsSubscribedAndStoppedConsumers(t *testing.T) {
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 0))
		caps := Caps{Offsets: 16 + r.IntN(12)} // the stopped consumers need two places beside the accessed and the youngest names
		l := newTestLog(t, caps)
		kept := map[string]chunk.Offset{"from 0.10": 5, "stopped": 2, "subscribed0": 0, "subscribed1": 0}
		uses := Uses{"subscribed0": Subscribed, "subscribed1": Subscribed}
		l.store("from 0.10", 5)
		l.delta()
		l.now += 2 * abandonedAfter
		l.write(chunk.Delta, 0, AppendTimesStart(nil, l.now))
		l.store("stopped", 2)
		if r.IntN(2) == 0 {
			l.delta()
		}
		l.now += minute
		l.store("stopped", 2)
		l.store("subscribed0", 0)
		l.store("subscribed1", 0)
		l.delta()
		l.times()
		for round := range 60 {
			l.now += 100
			name := fmt.Sprint("subscribed", r.IntN(2))
			kept[name] += chunk.Offset(r.IntN(2))
			l.store(name, kept[name])
			for range r.IntN(2 * caps.Offsets) {
				name := fmt.Sprint("other", r.IntN(50))
				uses[name] = Use(r.IntN(2))
				l.store(name, chunk.Offset(r.IntN(3)))
			}
			switch how := r.IntN(5); {
			case how == 0:
				l.evict(uses)
				l.snapshot(0, 0)
			case how == 1:
				l.evict(uses)
				for l.pending.Len() > 0 { // in several chunks
					l.user(l.pending.Take(nil, 100))
				}
			case how == 2 || l.pending.Overfull():
				l.evict(uses)
				l.delta()
			case how == 3:
				follower := NewPending(caps)
				follower.Merge(l.pending.AppendSince(nil, 0))
				fit, _ := l.state.Fitting(follower.ForBarrier(l.state, l.state.Last()))
				l.barrier(l.state.Last().Epoch+1, fit...)
			default:
				continue
			}
			replica := fold(t, caps, l.records)
			for name, want := range kept {
				if got, ok := replica.Offset([]byte(name)); !ok || got.Offset != want {
					t.Fatalf("seed %d, round %d: %s has %d (%v), want %d", seed, round, name, got.Offset, ok, want)
				}
			}
			if replica.Stats().OffsetsEvicted > 0 {
				t.Fatalf("seed %d, round %d: a replica has chosen a victim", seed, round)
			}
		}
	}
}
