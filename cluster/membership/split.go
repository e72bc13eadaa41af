package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/replication/protocol"
)

// A node that starts with an empty data directory and no join list founds a cluster. If it was meant to be a
// member of another one, both look healthy, and clients that know all addresses use either. So a cluster keeps calling
// its missing members, and a founder listens for such a call first. If two clusters exist all the same, both report
// it. Neither stops, because neither knows which one has the data that matters.

const (
	splitCheckEvery = time.Second
	// joinListCheckEvery is longer, because those calls go on for ever where the list has other names for the members.
	joinListCheckEvery = 5 * time.Second
	// soleListens is how long a starting node without other members waits for a call. It outlasts a
	// round of calls in which another address times out.
	soleListens = oneShotTimeout + splitCheckEvery/2
	// splitReportedFor outlasts a few failed checks.
	splitReportedFor = 15 * time.Second
)

// lastSplit is the latest meeting with a node of another cluster.
type lastSplit struct{ seen atomic.Pointer[split] }

type split struct {
	text   string
	forked bool // the other side has the same cluster id
	at     time.Time
}

func (l *lastSplit) note(other introduction, ownCluster string) {
	s := &split{text: fmt.Sprintf("%q at %s is in cluster %s", other.Node, other.Address, other.Cluster), at: time.Now()}
	if other.Cluster == ownCluster {
		s.forked = true
		s.text = fmt.Sprintf("%q at %s has this cluster's id but other members, as after cluster recover", other.Node, other.Address)
	}
	l.seen.Store(s)
}

func (l *lastSplit) recent() split {
	if s := l.seen.Load(); s != nil && time.Since(s.at) < splitReportedFor {
		return *s
	}
	return split{}
}

// Split names a node that should share a cluster with this one and does not, or returns "".
func (m *Members) Split() string { return m.peers.split.recent().text }

// checkFork runs on the leader, and notices a second raft under this cluster's id. A recovery makes one if the nodes
// that it has given up still have a quorum. They are not told that they were removed, because they would stop.
func (l *Local) checkFork(caller introduction) error {
	own := l.Identity.Get().Cluster
	if caller.Cluster != own || !l.peers.isMember() || !l.Raft.Leads() {
		return nil
	}
	view := l.Raft.View()
	if _, member := view.Node(caller.Node); member {
		return nil
	}
	if _, member := view.Node(caller.Leader); caller.Leader != "" && !member {
		l.peers.split.note(caller, own)
	}
	if s := l.peers.split.recent(); s.forked {
		return fmt.Errorf("%w: %s", metaraft.ErrOtherCluster, s.text)
	}
	return nil
}

// WatchSplit asks the addresses of missing members for their cluster, and those of the join list at which it knows no member.
func (l *Local) WatchSplit(ctx context.Context) {
	var askedJoinList time.Time
	for tick := time.Tick(splitCheckEvery); l.Network != nil && next(ctx, tick); {
		if !l.peers.isMember() { // a starting node calls its members anyway
			continue
		}
		var addresses []string
		for _, node := range slices.DeleteFunc(l.Addresses.Others(l.Node), l.Presence.Linked) {
			addresses = append(addresses, l.Addresses.Address(node))
		}
		if time.Since(askedJoinList) >= joinListCheckEvery {
			askedJoinList = time.Now()
			members := append(l.Addresses.All(), l.Endpoints.Node)
			addresses = append(addresses, slices.DeleteFunc(slices.Clone(l.Joins.Addresses), func(a string) bool { return slices.Contains(members, a) })...)
		}
		var asking sync.WaitGroup
		for _, addr := range addresses {
			asking.Go(func() {
				if r, err := l.peers.oneShotRPC(ctx, addr, question{Ask: askHello}); errors.Is(err, metaraft.ErrOtherCluster) && r.Me.Member {
					l.peers.split.note(r.Me, l.Identity.Get().Cluster)
				}
			})
		}
		asking.Wait()
	}
}

// missedAt returns the member that should be at an address and has no link, or "".
func (p *peers) missedAt(addr string) protocol.NodeID {
	if p.removed() {
		return ""
	}
	for _, node := range p.Addresses.Others(p.Node) {
		if p.Addresses.Address(node) == addr && !p.Presence.Linked(node) {
			return node
		}
	}
	return ""
}

// LacksJoinList tells whether this node is one of several, and could not find them with an empty data directory.
func (m *Members) LacksJoinList() bool {
	return m.c.Network != nil && m.c.Joins.Alone() && m.peers.isMember() && m.c.Raft.View().NodeCount() > 1
}
