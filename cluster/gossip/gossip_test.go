package gossip

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/replication/protocol"
)

// Close returns even if the leave message can never be sent.
func TestGossip_farewellToNobody(t *testing.T) {
	var lists []*memberlist.Memberlist
	for _, name := range []string{"a", "b"} {
		m := memberlist.DefaultLANConfig()
		m.Name = name
		m.BindAddr = "127.0.0.1"
		m.BindPort = 0
		m.AdvertisePort = 0
		m.GossipInterval = 0
		m.LogOutput = io.Discard
		l, err := memberlist.Create(m)
		if err != nil {
			t.Fatal(err)
		}
		lists = append(lists, l)
	}
	defer func() { _ = lists[1].Shutdown() }()
	if _, err := lists[0].Join([]string{lists[1].LocalNode().Address()}); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		(&Gossip{list: lists[0]}).Close()
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(6 * leaveTimeout): // memberlist's own end comes later, or never
		t.Fatal("the node does not end")
	}
}

// An address counts only if it comes with the member's known disk. A dead node without a
// link is gone at once.
func TestGossip_isAHint(t *testing.T) {
	b, err := identity.OpenAddressBook(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	b.Put("n2", identity.Peer{Address: "old:1", Disk: "d"})
	gone := map[protocol.NodeID]bool{}
	links := identity.NewPresence(func(n protocol.NodeID, up bool) { gone[n] = !up })
	g := New(Config{}, Local{Addresses: b, Presence: links})
	now := time.Now()
	for _, n := range []protocol.NodeID{"n2", "n3"} {
		links.Expect(n)
	}
	links.SetLinked("n3", true)
	g.observe(&memberlist.Node{Name: "n2", Meta: []byte(`{"a":"new:1","d":"another"}`)})
	if b.Address("n2") != "old:1" {
		t.Error("another disk's word is taken")
	}
	g.observe(&memberlist.Node{Name: "n2", Meta: []byte("{")})
	g.observe(&memberlist.Node{Name: "n2", Meta: []byte(`{"a":"new:1","d":"d"}`)})
	if b.Address("n2") != "new:1" {
		t.Errorf("n2 is at %s", b.Address("n2"))
	}
	links.Check(now)
	if len(gone) != 0 {
		t.Errorf("told already: %v", gone)
	}
	for _, n := range []string{"n2", "n3"} {
		g.observe(&memberlist.Node{Name: n, State: memberlist.StateDead})
	}
	links.Check(now)
	if want := map[protocol.NodeID]bool{"n2": true}; fmt.Sprint(gone) != fmt.Sprint(want) {
		t.Errorf("told %v, want %v: a link outweighs gossip", gone, want)
	}
}

// Clocks leaves out a member that has been silent for long, and a node that is no member.
func TestClocks_forgets(t *testing.T) {
	view := catalog.New()
	for _, n := range []protocol.NodeID{"silent", "fresh"} {
		view, _, _ = view.Do(catalog.Command{Body: &catalog.PutNode{ID: n, Disk: "d"}})
	}
	g := New(Config{}, Local{View: func() *catalog.State { return view }})
	now := time.Now()
	g.clocks = map[protocol.NodeID]clockReading{"fresh": {now, now}, "stranger": {now, now}, "silent": {now, now.Add(-readingAgeMax - time.Second)}}
	if got := g.Clocks(); len(got) != 1 || got["fresh"].IsZero() {
		t.Errorf("clocks: %v", got)
	}
}
