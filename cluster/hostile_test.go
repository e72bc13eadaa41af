package cluster

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/replication/link"
	"github.com/millrace/millrace/replication/protocol"
)

// Bad one-shot RPCs and requests from an authenticated node change nothing and don't stop the
// node.
func TestHostile_oneShotsAndRequests(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		leader := leaderOf(t, sites)
		ctx := within(t)
		me := introduction{Node: "x", Disk: "d", Boot: "b", Address: "nowhere:1"}
		for name, q := range map[string]any{
			"nothing": "", "a list": []int{1}, "a number": 4,
			"another's name":           question{Ask: "join", Me: introduction{Node: "n2", Disk: "d"}},
			"an unknown question":      question{Ask: "riddle", Me: me},
			"a join without a node":    question{Ask: "join", Me: me},
			"a join of another node":   question{Ask: "join", Me: me, Join: &catalog.PutNode{ID: "y", Disk: "d"}},
			"a join of another disk":   question{Ask: "join", Me: me, Join: &catalog.PutNode{ID: "x", Disk: "e"}},
			"of another cluster":       question{Ask: "hello", Me: introduction{Node: "x", Cluster: "another"}},
			"a bad name":               question{Ask: "join", Me: introduction{Node: "x\n", Disk: "d"}, Join: &catalog.PutNode{ID: "x\n", Disk: "d"}},
			"a pledge from a member":   question{Ask: "pledge", Me: introduction{Node: "n2", Disk: "d", Cluster: leader.ID(), Boot: "b"}},
			"a member's name, another": question{Ask: "join", Me: introduction{Node: others(sites, leader)[0].name, Disk: "z", Boot: "b"}, Join: &catalog.PutNode{ID: others(sites, leader)[0].name, Disk: "z"}},
		} {
			from := protocol.NodeID("x")
			if typed, ok := q.(question); ok && name != "another's name" {
				from = typed.Me.Node
			}
			w := oneShotRPC(t, leader.Cluster, from, q)
			if w.Failure == nil && !(name == "a pledge from a member" && !w.Pledged) {
				t.Errorf("%s: answered %+v", name, w)
			}
		}
		unknown := metaraft.Encode(proposal{Commands: [][]byte{[]byte(`{"v":1,"type":"stream.polish","at":1,"body":{}}`)}})
		for name, r := range map[string]struct {
			method uint16
			body   []byte
		}{
			"an index that is no number":  {metaraft.MethodApplied, []byte(`"x"`)},
			"a warning that is a number":  {metaraft.MethodLacks, []byte("7")},
			"a stop without a name":       {metaraft.MethodStopping, []byte("7")},
			"heartbeats that are no list": {metaraft.MethodHeartbeats, []byte(`{"member":7}`)},
			"a negative index":            {metaraft.MethodPropagate, []byte("-1")},
			"no method":                   {0x01ff, nil},
			"no JSON":                     {metaraft.MethodPropose, []byte{0xff, 0}},
			"truncated":                   {metaraft.MethodCreate, []byte(`{"VHost":"/","Na`)},
			"an unknown command":          {metaraft.MethodPropose, unknown},
			"a later version":             {metaraft.MethodPropose, metaraft.Encode(proposal{Commands: [][]byte{[]byte(`{"v":99,"type":"vhost.create","at":1,"body":{}}`)}})},
			"an unknown field":            {metaraft.MethodPropose, metaraft.Encode(proposal{Commands: [][]byte{[]byte(`{"v":1,"type":"vhost.create","at":1,"body":{"name":"v","colour":1}}`)}})},
			"a stream of no name":         {metaraft.MethodCreate, metaraft.Encode(CreateStream{VHost: "/", Incarnation: 7})},
			"a partition without a key":   {metaraft.MethodCreateSuper, metaraft.Encode(superCreation{VHost: "/", Name: "s", Streams: []CreateStream{{VHost: "/", Name: "p", Incarnation: 7}}})},
			"a node that is none":         {metaraft.MethodRemove, metaraft.Encode("n9")},
		} {
			if status, body := leader.local.Asked(ctx, "n2", r.method, r.body); status != metaraft.StatusFailed {
				t.Errorf("%s: status %d, %s", name, status, body)
			}
		}
		nodes := 0
		for range leader.View().Nodes() {
			nodes++
		}
		if leader.Err() != nil || nodes != 3 || leader.View().StreamCount() != 0 {
			t.Errorf("%d nodes, %d streams, %v", nodes, leader.View().StreamCount(), leader.Err())
		}
		create(t, others(sites, leader)[0].Cluster, "all-well")
	})
}

// A member that sends garbage to raft is disconnected, and the term stays the same.
func TestHostile_raftBytes(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		leader := leaderOf(t, sites)
		gone := others(sites, leader)[0]
		gone.stop()
		secret := make([]byte, 32)
		secret[0] = gone.testbed.secret
		rogue, err := link.NewMux(link.MuxConfig{
			Listener: gone.bind(), Dial: gone.testbed.network.DialContext, Cluster: leader.ID(), Node: gone.name, Security: shared{secret},
			Address: func(protocol.NodeID) (string, error) { return leader.addr, nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer rogue.Close()
		layer := rogue.Raft()
		term := leader.raft.Instance().CurrentTerm()
		for name, b := range map[string][]byte{
			"zeros":               make([]byte, 64),
			"an unknown command":  {0xee, 1, 2, 3},
			"a map of a billion":  {0, 0xdf, 0x3b, 0x9a, 0xca, 0x00},
			"bytes of 4 GiB":      {0, 0xc6, 0xff, 0xff, 0xff, 0xff},
			"a snapshot of bytes": append([]byte{2}, bytes.Repeat([]byte{0xff}, 4096)...),
			"HTTP":                []byte("GET / HTTP/1.1\r\n\r\n"),
		} {
			c, err := layer.Dial(leader.name, waitTimeout)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if _, err := c.Write(b); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			_ = c.SetReadDeadline(time.Now().Add(200 * time.Millisecond))
			_, _ = io.Copy(io.Discard, c) // closed, or waiting for more
			_ = c.Close()
		}
		create(t, leader.Cluster, "goes-on")
		if now := leader.raft.Instance().CurrentTerm(); now != term || !leader.raft.Leads() {
			t.Errorf("the term went from %d to %d", term, now)
		}
	})
}

// An entry of an unknown type in the log stops every node alike, each with a
// reason that says what to do.
func TestHostile_unknownEntryStopsAllAlike(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		later := []byte(`{"v":1,"type":"stream.polish","at":1,"body":{}}`)
		if err := leaderOf(t, sites).raft.Instance().Apply(later, time.Second).Error(); err != nil {
			t.Fatal(err)
		}
		for _, s := range sites {
			select {
			case <-s.Failed():
			case <-time.After(waitTimeout):
				t.Fatalf("%s goes on", s.name)
			}
			if err := s.Err(); !errors.Is(err, catalog.ErrUnknownCommand) || !strings.Contains(err.Error(), "upgrade this node") {
				t.Errorf("%s: %v", s.name, err)
			}
			if string(s.View().Encode()) != string(sites[0].View().Encode()) {
				t.Errorf("%s has another catalog", s.name)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := sites[0].CreateVHost(ctx, "", "v"); err == nil {
			t.Error("a change after that")
		}
	})
}
