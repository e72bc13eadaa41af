package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/replication/protocol"
)

// A node that starts with an empty data directory and no join list founds a cluster. If it was meant to be a
// member of another one, both look healthy, and clients that know all addresses use either. So a cluster keeps calling
// its missing members, and a founder listens for such a call first. If two clusters exist all the same, both report
// it. Neither stops, because neither knows which one has the data that matters.

const (
	splitCheckEvery = time.Second
	// founderListens outlasts a round of calls in which another address times out.
	founderListens = oneShotTimeout + splitCheckEvery/2
	// splitReportedFor outlasts a few failed checks.
	splitReportedFor = 15 * time.Second
)

// lastSplit is the latest meeting with a node of another cluster.
type lastSplit struct{ seen atomic.Pointer[split] }

type split struct {
	text string
	at   time.Time
}

func (l *lastSplit) note(other introduction) {
	l.seen.Store(&split{fmt.Sprintf("%q at %s is in cluster %s", other.Node, other.Address, other.Cluster), time.Now()})
}

// Split names a node that should share a cluster with this one and does not, or returns "".
func (m *Members) Split() string {
	if s := m.peers.split.seen.Load(); s != nil && time.Since(s.at) < splitReportedFor {
		return s.text
	}
	return ""
}

// WatchSplit asks the addresses of missing members for their cluster. A single node asks its join list.
func (l *Local) WatchSplit(ctx context.Context) {
	for tick := time.Tick(splitCheckEvery); l.Network != nil && next(ctx, tick); {
		var asking sync.WaitGroup
		for addr, member := range l.missingAddresses() {
			asking.Go(func() {
				if r, err := l.peers.oneShotRPC(ctx, addr, question{Ask: askHello, Missed: member}); errors.Is(err, metaraft.ErrOtherCluster) && r.Me.Member {
					l.peers.split.note(r.Me)
				}
			})
		}
		asking.Wait()
	}
}

// missingAddresses maps addresses to the members that should be there, or to "" for those of the join list.
func (l *Local) missingAddresses() map[string]protocol.NodeID {
	if !l.peers.entered.Load() || l.members.Removed() {
		return nil
	}
	missing := map[string]protocol.NodeID{}
	others := l.Addresses.Others(l.Node)
	if len(others) == 0 {
		for _, addr := range l.Joins.Addresses {
			missing[addr] = ""
		}
	}
	for _, node := range slices.DeleteFunc(others, l.Presence.Linked) {
		missing[l.Addresses.Address(node)] = node
	}
	return missing
}

// joinIfMissed turns a founder into a joining node if a cluster calls it as a member.
func (l *Local) joinIfMissed(ctx context.Context) error {
	if !next(ctx, time.After(founderListens)) {
		return ctx.Err()
	}
	caller := l.missedBy.Load()
	if caller == nil {
		return nil
	}
	l.Log.Warn("a cluster misses this node, so it joins that one instead of founding another", "cluster", caller.Cluster, "address", caller.Address)
	l.peers.neighbours.met(*caller)
	return l.Identity.Change(func(id *identity.Identity) {
		id.StartOver()
		id.Founding = false
		id.Cluster = caller.Cluster
	})
}
