package cluster

import (
	"bytes"
	"log"
	"math/rand/v2"
	"net"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/gossip"
	"github.com/millrace/millrace/cluster/gossip/gossiptest"
	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/replication/protocol"
)

// gossiping starts nodes that gossip with a shared secret.
func (w *testbed) gossiping(names ...protocol.NodeID) []*site {
	w.t.Helper()
	return w.gossipingWith(func(*site) {}, names...)
}

// gossipingWith changes each before it starts.
func (w *testbed) gossipingWith(change func(*site), names ...protocol.NodeID) []*site {
	w.t.Helper()
	var sites []*site
	for i, name := range names {
		s := w.site(name)
		s.gossipConfig = gossip.Config{
			Network: gossiptest.Network{Ports: &w.network}, Addr: "127.0.0.1:0", Host: "127.0.0.1", Secrets: [][]byte{bytes.Repeat([]byte{1}, 32)},
			JoinEvery: 50 * time.Millisecond, PingEvery: 200 * time.Millisecond,
		}
		change(s)
		joins := Joins{Expect: 1}
		if i > 0 {
			joins = Joins{Addresses: []string{sites[0].addr}}
		}
		s.start(joins)
		sites = append(sites, s)
	}
	return sites
}

// dialGossip connects to the site's gossip port.
func (s *site) dialGossip() *nettest.Conn {
	s.testbed.t.Helper()
	c, err := s.testbed.network.Dial(s.gossip.Addr())
	if err != nil {
		s.testbed.t.Fatal(err)
	}
	return c
}

// sendToGossip sends a packet to the site's gossip port, and waits until the site has handled it.
func (s *site) sendToGossip(packet []byte) {
	from := s.testbed.listen("127.0.0.1:0")
	defer from.Close()
	from.Send(s.gossip.Addr(), packet)
	synctest.Wait()
}

// stranger joins in the gossip of a site from outside, as its configuration says.
func stranger(t *testing.T, s *site, change func(*memberlist.Config)) (*memberlist.Memberlist, error) {
	t.Helper()
	keys, err := gossip.Keys(s.gossipConfig.Secrets)
	if err != nil {
		t.Fatal(err)
	}
	if len(keys) == 0 {
		keys = [][]byte{s.View().GossipKey()}
	}
	m := memberlist.DefaultLANConfig()
	m.Name = "stranger"
	m.Label = s.ID()
	m.SecretKey = keys[0]
	m.EnableCompression = false
	if m.Transport, err = s.gossipConfig.Network.Listen("127.0.0.1", 0); err != nil {
		t.Fatal(err)
	}
	m.Logger = log.New(&lines{}, "", 0)
	change(m)
	l, err := memberlist.Create(m)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Shutdown() })
	_, err = l.Join([]string{s.gossip.Addr()})
	return l, err
}

// Gossip ignores a node with a wrong label, a wrong key or no key. It also ignores a stranger that
// has both, and a second node with a member's name.
func TestGossip_knowsTheMembersAndNobodyElse(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gossiping("n1", "n2", "n3")
		for _, s := range sites {
			until(t, "gossip has all members", func() bool { return len(s.gossip.Alive()) == 3 })
			eventually(t, s.Cluster, "the catalog has the gossip's addresses", func(v *catalog.State) bool {
				n, _ := v.Node("n3")
				return n != nil && n.Endpoints.Gossip == sites[2].gossip.Addr()
			})
		}
		for name, change := range map[string]func(*memberlist.Config){
			"another label": func(m *memberlist.Config) { m.Label = "another" },
			"no label":      func(m *memberlist.Config) { m.Label = "" },
			"another key":   func(m *memberlist.Config) { m.SecretKey = bytes.Repeat([]byte{9}, 32) },
			"no key":        func(m *memberlist.Config) { m.SecretKey = nil },
		} {
			if l, err := stranger(t, sites[0], change); err == nil {
				t.Errorf("%s: let in", name)
				_ = l
			}
		}
		// One that has key and label, but is no member: no use for anything.
		_, _ = stranger(t, sites[0], func(*memberlist.Config) {})
		// And one under the name of a member.
		_, _ = stranger(t, sites[0], func(m *memberlist.Config) { m.Name = "n2" })
		until(t, "the clash is told", func() bool { return sites[0].lines.has("two nodes go by one name") })
		for _, s := range sites {
			if m := s.gossip.Alive(); len(m) != 3 || m["stranger"] {
				t.Errorf("%s has %v", s.name, m)
			}
			create(t, s.Cluster, "after-"+string(s.name))
		}
	})
}

// Nodes without a shared secret gossip by a key that the catalog keeps: one that
// is drawn once, that members alone learn, and that is there after all have gone.
func TestGossip_keyOfTheCatalog(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gossipingWith(func(s *site) { s.gossipConfig.Secrets = nil }, "n1", "n2", "n3")
		key := sites[0].View().GossipKey()
		if len(key) != gossip.KeyBytes {
			t.Fatalf("a key of %d bytes", len(key))
		}
		whole := func() {
			t.Helper()
			for _, s := range sites {
				until(t, "gossip has all members", func() bool { return len(s.gossip.Alive()) == 3 })
				eventually(t, s.Cluster, "the catalog has the gossip's addresses, and the key", func(v *catalog.State) bool {
					for _, o := range sites {
						if n, _ := v.Node(o.name); n == nil || n.Endpoints.Gossip != o.gossip.Addr() {
							return false
						}
					}
					return bytes.Equal(v.GossipKey(), key)
				})
			}
		}
		whole()
		if _, err := stranger(t, sites[0], func(m *memberlist.Config) { m.SecretKey = bytes.Repeat([]byte{9}, 32) }); err == nil {
			t.Error("a stranger with a key of its own is let in")
		}
		if _, err := stranger(t, sites[0], func(m *memberlist.Config) { m.SecretKey = nil }); err == nil {
			t.Error("a stranger without a key is let in")
		}
		for _, s := range sites {
			s.stop()
		}
		var work sync.WaitGroup
		var joins Joins
		var listeners []net.Listener
		for _, s := range sites {
			listeners = append(listeners, s.bind())
			joins.Addresses = append(joins.Addresses, s.addr)
		}
		for i, s := range sites {
			work.Go(func() {
				if err := s.open(within(t), listeners[i], joins); err != nil {
					t.Errorf("start %s: %v", s.name, err)
				}
			})
		}
		work.Wait()
		if t.Failed() {
			return
		}
		whole()
	})
}

// A late copy of a node's first registration lacks the gossip address. The node registers it again.
func TestGossip_addressSurvivesALateRegistration(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		s := newTestbed(t).gossipingWith(func(s *site) { s.gossipConfig.Secrets = nil }, "n1", "n2")[1]
		n, _ := s.View().Node(s.name)
		late := &catalog.PutNode{ID: n.ID, Disk: n.Disk, Endpoints: n.Endpoints, Version: n.Version}
		late.Endpoints.Gossip = ""
		if err := s.raft.Do(within(t), late); err != nil {
			t.Fatal(err)
		}
		until(t, "the catalog has the address again", func() bool {
			n, _ := s.View().Node(s.name)
			return n.Endpoints.Gossip == s.gossip.Addr()
		})
	})
}

// Noise on the port neither stops the node nor grows its memory.
func TestGossip_noise(t *testing.T) {
	// Not parallel: the heap would include the memory of the other tests.
	inVirtualTime(t, func(t *testing.T) {
		s := newTestbed(t).gossiping("n1")[0]
		keys, err := gossip.Keys(s.gossipConfig.Secrets)
		if err != nil || len(keys[0]) != gossip.KeyBytes || bytes.Equal(keys[0], s.gossipConfig.Secrets[0]) {
			t.Fatalf("keys %v, %v", keys, err)
		}
		r := rand.New(rand.NewPCG(1, 2))
		packets := 20_000
		if testing.Short() || !scaletest.Full() {
			packets = 1_000
		}
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		for i := range packets {
			b := make([]byte, r.IntN(1500))
			for k := range b {
				b[k] = byte(r.Uint32())
			}
			if i%3 == 0 && len(b) > 2 { // with our label in front
				b = append(append([]byte{244, byte(len(s.ID()))}, s.ID()...), b[min(len(b), 1+r.IntN(64)):]...)
			}
			s.sendToGossip(b)
		}
		for _, b := range [][]byte{{}, {0xff, 0xff, 0xff, 0xff}, bytes.Repeat([]byte{244, 255}, 4096), []byte("GET / HTTP/1.1\r\n\r\n")} {
			c := s.dialGossip()
			_, _ = c.Write(b)
			_ = c.Close()
		}
		create(t, s.Cluster, "still-there")
		runtime.GC()
		runtime.ReadMemStats(&after)
		if after.HeapAlloc > before.HeapAlloc+4<<20 { // the packets add up to 15 MB
			t.Errorf("the heap grew from %d to %d bytes", before.HeapAlloc, after.HeapAlloc)
		}
		s.lines.mu.Lock()
		defer s.lines.mu.Unlock()
		if n := len(s.lines.all); n > 200 {
			t.Errorf("%d lines were logged", n)
		}
	})
}

// Every node knows the clocks of the others, even a wrong one.
func TestGossip_tellsClocks(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		w := newTestbed(t)
		const ahead = 30 * 24 * time.Hour
		sites := w.gossipingWith(func(s *site) {
			if s.name == "n2" {
				s.gossipConfig.Wall = func() time.Time { return time.Now().Add(ahead) }
			}
		}, "n1", "n2", "n3")
		off := func(s *site) (list []time.Duration) {
			for _, c := range s.Clocks() {
				list = append(list, time.Until(c).Round(time.Hour))
			}
			slices.Sort(list)
			return list
		}
		for i, want := range [][]time.Duration{{0, ahead}, {0, 0}, {0, ahead}} {
			until(t, "clocks are known", func() bool { return slices.Equal(off(sites[i]), want) })
		}
	})
}

// All nodes soon learn of a low disk, and forget it when its node is gone.
func TestGossip_tellsLowDisks(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		w := newTestbed(t)
		changes := make(chan struct{}, 100)
		sites := w.gossipingWith(func(s *site) {
			if s.name == "n3" {
				s.lowChanged = func() { changes <- struct{}{} }
			}
		}, "n1", "n2", "n3")
		for _, s := range sites {
			until(t, "gossip has all members", func() bool { return len(s.gossip.Alive()) == 3 })
		}
		knows := func(s *site, names ...protocol.NodeID) bool {
			low := s.Low()
			for _, n := range names {
				if !low[n] {
					return false
				}
			}
			return len(low) == len(names)
		}
		sites[0].SetLow(true)
		sites[1].SetLow(true)
		for _, s := range sites {
			until(t, "two are low", func() bool { return knows(s, "n1", "n2") })
		}
		until(t, "n3 has heard of both", func() bool { return len(changes) >= 2 })
		if len(changes) != 2 {
			t.Errorf("n3 heard of %d changes, want 2", len(changes))
		}
		sites[1].SetLow(false)
		until(t, "one is low", func() bool { return knows(sites[2], "n1") })
		sites[0].stop()
		until(t, "it is gone", func() bool { return knows(sites[2]) })
	})
}
