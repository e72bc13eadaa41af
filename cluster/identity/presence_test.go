package identity

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// AwaitLink waits for a broken link, and in no other case.
func TestPresence_await(t *testing.T) {
	const waitTimeout = time.Minute
	synctest.Test(t, func(t *testing.T) {
		p := NewPresence(func(protocol.NodeID, bool) {})
		quit := make(chan struct{})
		took := func(during func()) time.Duration {
			begin := time.Now()
			done := make(chan time.Duration, 2)
			for range cap(done) {
				go func() {
					p.AwaitLink("n2", waitTimeout, quit)
					done <- time.Since(begin)
				}()
			}
			synctest.Wait()
			during()
			return max(<-done, <-done)
		}
		nothing := func() {}
		later := func(do func()) func() {
			return func() { time.Sleep(time.Second); do() }
		}
		for _, row := range []struct {
			name   string
			before func()
			during func()
			want   time.Duration
		}{
			{"unknown", nothing, nothing, 0},
			{"never linked", func() { p.Expect("n2") }, nothing, 0},
			{"linked", func() { p.SetLinked("n2", true) }, nothing, 0},
			{"comes back", func() { p.SetLinked("n2", false) }, later(func() { p.SetLinked("n2", true) }), time.Second},
			{"stays away", func() { p.SetLinked("n2", false) }, nothing, waitTimeout},
			{"another comes", nothing, later(func() { p.SetLinked("n3", true) }), waitTimeout},
			{"is removed", nothing, later(func() { p.Forget("n2") }), time.Second},
			{"raft stops", func() { p.SetLinked("n2", true); p.SetLinked("n2", false) }, later(func() { close(quit) }), time.Second},
		} {
			row.before()
			if got := took(row.during); got != row.want {
				t.Errorf("%s: waited %v, want %v", row.name, got, row.want)
			}
		}
	})
}

// A process that has just begun does not take a node that it has not seen for one
// that is there: the node's members may be presumed down.
func TestAway_unseen(t *testing.T) {
	p := NewPresence(func(protocol.NodeID, bool) {})
	p.Expect("n2")
	since, now := map[protocol.NodeID]time.Time{}, time.Now()
	want := func(when string, want catalog.Away) {
		t.Helper()
		p.Check(now)
		if got := p.Away(since, now); !maps.Equal(got, want) {
			t.Errorf("%s: %v, want %v", when, got, want)
		}
	}
	want("at first", catalog.Away{"n2": catalog.Unseen})
	now = now.Add(firstGrace)
	want("missed", catalog.Away{"n2": 0})
	now = now.Add(time.Second)
	want("for a second", catalog.Away{"n2": 1000})
	p.SetLinked("n2", true)
	want("linked", catalog.Away{})
	p.SetLinked("n2", false)
	now = time.Now()
	want("its link broken just now", catalog.Away{})
}

// A removal may rely only on nodes that are linked now.
func TestReachable(t *testing.T) {
	p := NewPresence(func(protocol.NodeID, bool) {})
	for _, row := range []struct {
		name string
		do   func()
		want bool
	}{
		{"untracked, as the node itself", func() {}, true},
		{"not linked since the start", func() { p.Expect("n2") }, false},
		{"linked", func() { p.SetLinked("n2", true) }, true},
		{"its link broken just now", func() { p.SetLinked("n2", false) }, false},
	} {
		row.do()
		if p.Reachable("n2") != row.want || !p.Up("n2") {
			t.Errorf("%s: reachable %v, up %v", row.name, p.Reachable("n2"), p.Up("n2"))
		}
	}
}
