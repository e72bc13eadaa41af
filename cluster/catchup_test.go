package cluster

import (
	"context"
	"errors"
	"testing"
	"time"
)

func (s *site) catchUpWithin(timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(s.testbed.t.Context(), timeout)
	defer cancel()
	return s.CatchUp(ctx)
}

// A follower with a slow disk answers heartbeats, and yet lacks a committed change.
func TestCatchUp_waitsForCommittedChanges(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		leader := leaderOf(t, sites)
		slow := others(sites, leader)[0]
		slow.syncTime.Store(int64(20 * time.Second))
		if err := leader.CreateVHost(t.Context(), "", "v"); err != nil {
			t.Fatal(err)
		}
		slow.syncTime.Store(0)
		if err := slow.catchUpWithin(time.Second); !errors.Is(err, ErrUnavailable) {
			t.Fatalf("while the node lacks the change: %v", err)
		}
		if err := slow.catchUpWithin(time.Minute); err != nil {
			t.Fatal(err)
		}
		if _, shown := slow.View().VHost("v"); !shown {
			t.Error("the node has caught up, and lacks the change")
		}
	})
}

func TestCatchUp_needsAMajority(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		leader := leaderOf(t, sites)
		followers := others(sites, leader)
		followers[0].stop()
		if err := leader.catchUpWithin(time.Second); err != nil {
			t.Errorf("with two of three voters: %v", err)
		}
		followers[1].stop()
		if err := leader.catchUpWithin(time.Second); !errors.Is(err, ErrUnavailable) {
			t.Errorf("with one of three voters: %v", err)
		}
	})
}

// Full disks block raft's main goroutine on each node, here in the middle of a command.
func TestCatchUp_writesNothing(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		const blocked = 30 * time.Second
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		for range 5 { // the logs then end with barriers, which no view counts
			if err := sites[0].Current(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(2 * time.Second)
		for _, s := range sites {
			s.syncTime.Store(int64(blocked))
		}
		go func() { _ = sites[0].CreateVHost(t.Context(), "", "v") }()
		time.Sleep(5 * time.Second)
		for _, s := range sites {
			if err := s.catchUpWithin(time.Second); err != nil {
				t.Errorf("%s: %v", s.name, err)
			}
			s.syncTime.Store(0)
		}
		time.Sleep(2 * blocked)
	})
}
