package cluster

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/metaraft"
)

// linkFaults holds the delay between pairs of a testbed's sites, by their addresses.
type linkFaults struct{ delays sync.Map }

// broken is the delay of a link that drops all traffic.
const broken time.Duration = -1

func setLink(a, b *site, delay time.Duration) {
	a.testbed.faults.delays.Store([2]string{a.addr, b.addr}, delay)
	a.testbed.faults.delays.Store([2]string{b.addr, a.addr}, delay)
}

// dialFrom returns a dialer whose connections follow setLink.
func (w *testbed) dialFrom(from string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, to string) (net.Conn, error) {
		delay := func() time.Duration {
			d, _ := w.faults.delays.LoadOrStore([2]string{from, to}, time.Duration(0))
			return d.(time.Duration)
		}
		if delay() == broken {
			return nil, errDown
		}
		conn, err := w.network.DialContext(ctx, network, to)
		if err != nil {
			return nil, err
		}
		return faultyConn{conn, delay}, nil
	}
}

type faultyConn struct {
	net.Conn
	delay func() time.Duration
}

func (c faultyConn) Write(b []byte) (int, error) {
	if c.delay() == broken {
		return len(b), nil
	}
	time.Sleep(c.delay())
	return c.Conn.Write(b)
}

func (c faultyConn) Read(b []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(b); err != nil || c.delay() != broken {
			return n, err
		}
	}
}

// trio is three voters. It watches whether far is stale.
type trio struct {
	*testing.T
	leader, near, far *site
	stale, wasStale   atomic.Bool
	users             int
}

func inTrio(t *testing.T, test func(*trio)) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		c := &trio{T: t, leader: leaderOf(t, sites)}
		c.near = others(sites, c.leader)[0]
		c.far = others(sites, c.leader)[1]
		until(t, "the version is raised", func() bool { return min(c.near.View().Agreed(), c.far.View().Agreed()) == catalog.Version })
		go c.far.WatchStale(t.Context(), func(stale bool) {
			c.stale.Store(stale)
			c.wasStale.Store(true)
		})
		test(c)
	})
}

func (c *trio) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// addUsers returns how long that took.
func (c *trio) addUsers(ctx context.Context, through *site, count int) time.Duration {
	c.Helper()
	begin := time.Now()
	for range count {
		c.users++
		c.must(through.CreateUser(ctx, catalog.User{Name: fmt.Sprint("user", c.users)}))
	}
	return time.Since(begin)
}

func (c *trio) farIsCurrent() bool {
	_, ok := c.far.View().User(fmt.Sprint("user", c.users))
	return ok
}

// A slow node is waited for, and keeps its clients. An import waits for it once.
func TestDefinitions_reachASlowNode(t *testing.T) {
	inTrio(t, func(c *trio) {
		const delay = 200 * time.Millisecond
		setLink(c.leader, c.far, delay)
		for range 10 {
			for _, through := range []*site{c.leader, c.near} {
				c.addUsers(c.Context(), through, 1)
				if !c.farIsCurrent() {
					c.Fatalf("%s has answered before all nodes know the user", through.name)
				}
			}
		}
		create(c.T, c.near.Cluster, "s")
		if _, ok := c.far.View().Stream("/", "s"); !ok {
			c.Error("a node lacks the new stream")
		}
		c.must(c.near.InBulk(c.Context(), func(ctx context.Context) error {
			if took := c.addUsers(ctx, c.near, 10); took >= delay {
				c.Errorf("the changes of an import took %v", took)
			}
			return nil
		}))
		if !c.farIsCurrent() || c.wasStale.Load() || !c.leader.raft.Leads() {
			c.Errorf("current %t, was stale %t, same leader %t", c.farIsCurrent(), c.wasStale.Load(), c.leader.raft.Leads())
		}
	})
}

func TestDefinitions_waitOnceForADeadNode(t *testing.T) {
	inTrio(t, func(c *trio) {
		c.near.stop()
		begin := time.Now()
		_, err := c.far.Propose(c.Context(), &catalog.MarkNode{ID: c.near.name})
		if err != nil || time.Since(begin) > time.Second {
			c.Errorf("a command that is no definition: %v after %v", err, time.Since(begin))
		}
		time.Sleep(2 * time.Second)
		c.addUsers(c.Context(), c.far, 20)
		if (time.Since(begin) - metaraft.SilenceTimeout).Abs() > time.Second/2 {
			c.Errorf("the changes ended %v after the node", time.Since(begin))
		}
		c.near.start(Joins{})
		setLink(c.leader, c.near, 100*time.Millisecond)
		time.Sleep(time.Second)
		c.addUsers(c.Context(), c.far, 1)
		if _, ok := c.near.View().User("user21"); !ok {
			c.Error("the node is back, and is not waited for")
		}
	})
}

func TestBrokenLink_movesTheLeadership(t *testing.T) {
	inTrio(t, func(c *trio) {
		setLink(c.leader, c.far, broken)
		c.addUsers(c.Context(), c.leader, 1)
		if !c.farIsCurrent() {
			c.Error("the change was answered before all nodes knew it")
		}
		term := c.near.RaftStatus().Term
		time.Sleep(20 * time.Second)
		if now := c.near.RaftStatus(); !now.Leads || now.Term != term || c.wasStale.Load() {
			c.Errorf("the node that reaches all has %+v after term %d; was stale: %t", now, term, c.wasStale.Load())
		}
	})
}

// The only node that reaches all others is drained, so the leadership stays.
func TestBrokenLink_makesANodeStale(t *testing.T) {
	inTrio(t, func(c *trio) {
		c.must(c.leader.Members().Drain(c.Context(), c.near.name, true))
		cut := func() {
			setLink(c.leader, c.far, broken)
			c.addUsers(c.Context(), c.leader, 1)
			if !c.stale.Load() {
				c.Fatal("the change was answered while a node served without it")
			}
		}
		cut()
		setLink(c.leader, c.far, 0)
		until(c.T, "the node serves again", func() bool { return !c.stale.Load() })
		if !c.farIsCurrent() {
			c.Error("the node serves before it has caught up")
		}
		cut()
		c.leader.stop()
		c.near.stop()
		until(c.T, "the last living node serves", func() bool { return !c.stale.Load() })
	})
}

// No node is stale while the cluster has no leader, or when it gets one again.
func TestBrokenLink_withoutALeader(t *testing.T) {
	inTrio(t, func(c *trio) {
		for _, state := range []time.Duration{broken, 0} {
			setLink(c.leader, c.far, state)
			setLink(c.leader, c.near, state)
			setLink(c.near, c.far, state)
			time.Sleep(15 * time.Second)
		}
		if c.wasStale.Load() {
			c.Error("a node was stale")
		}
	})
}

func (c *trio) slowDown(sites ...*site) (heal func()) {
	set := func(d time.Duration) {
		for _, s := range sites {
			s.syncTime.Store(int64(d))
		}
	}
	set(3 * time.Second)
	return func() {
		set(0)
		time.Sleep(3 * time.Second)
	}
}

// Raft answers heartbeats without the disk, so a slow node keeps hearing the leader.
func TestSlowDisk_makesANodeStale(t *testing.T) {
	inTrio(t, func(c *trio) {
		heal := c.slowDown(c.far)
		for i := range 12 {
			c.addUsers(c.Context(), c.near, 1)
			if !c.farIsCurrent() && !c.stale.Load() {
				c.Errorf("change %d was answered while a node served without it", i)
			}
			time.Sleep(time.Duration(i) * 700 * time.Millisecond)
		}
		heal()
		until(c.T, "the node serves again", func() bool { return !c.stale.Load() })
		if !c.farIsCurrent() {
			c.Error("the node serves before it has caught up")
		}
	})
}

func TestSlowDisk_everywhereMakesNoNodeStale(t *testing.T) {
	inTrio(t, func(c *trio) {
		go c.near.WatchStale(c.Context(), func(bool) { c.wasStale.Store(true) })
		defer c.slowDown(c.leader, c.near, c.far)()
		for i := range 8 {
			c.addUsers(c.Context(), c.leader, 1)
			if !c.farIsCurrent() || c.wasStale.Load() {
				c.Fatalf("change %d: current %t, was stale %t", i, c.farIsCurrent(), c.wasStale.Load())
			}
			time.Sleep(time.Duration(i) * 700 * time.Millisecond)
		}
	})
}

// With slow disks, a follower that is only a write or two behind the others is many seconds behind.
func TestSlowDisk_everywhereAllowsUnevenFollowers(t *testing.T) {
	inTrio(t, func(c *trio) {
		defer c.slowDown(c.leader, c.near, c.far)()
		c.far.syncTime.Store(int64(8 * time.Second))
		c.addUsers(c.Context(), c.leader, 1)
		if !c.farIsCurrent() || c.wasStale.Load() {
			c.Errorf("current %t, was stale %t", c.farIsCurrent(), c.wasStale.Load())
		}
		c.far.syncTime.Store(0)
		time.Sleep(8 * time.Second)
	})
}

// New nodes can dial the founder before their own names resolve, as on Kubernetes. Raft needs the other direction.
func TestVoters_mustBeReachable(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		w := newTestbed(t)
		founder := w.site("n3")
		founder.start(Joins{})
		sites := []*site{founder, w.site("n1"), w.site("n2")}
		var joined sync.WaitGroup
		for _, s := range sites[1:] {
			l := s.bind()
			w.faults.delays.Store([2]string{founder.addr, s.addr}, broken)
			joined.Go(func() {
				if err := s.open(t.Context(), l, Joins{Addresses: []string{founder.addr}}); err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(8 * time.Second)
		if !founder.raft.Leads() {
			t.Error("the metadata has lost its leader")
		}
		w.faults.delays.Clear()
		joined.Wait()
		voting(t, sites, 3, 0)
	})
}

func TestDefinitions_doNotWaitForAStoppedNode(t *testing.T) {
	inTrio(t, func(c *trio) {
		c.leader.AnnounceStop(c.Context())
		c.leader.stop()
		leaderOf(c.T, []*site{c.near, c.far})
		if took := c.addUsers(c.Context(), c.near, 1); took > 2*time.Second {
			c.Errorf("the change took %v", took)
		}
	})
}
