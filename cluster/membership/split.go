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
)

// A node that starts with an empty data directory and no join list founds a cluster. If it was meant to be a
// member of another one, both look healthy, and clients that know all addresses use either. This file reports that on
// both sides. It stops neither, because it can't tell which one has the data that matters.

const (
	splitCheckEvery = 3 * time.Second
	// splitReportedFor outlasts a few failed checks.
	splitReportedFor = 5 * splitCheckEvery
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
		for _, addr := range l.missingAddresses() {
			asking.Go(func() {
				if r, err := l.peers.oneShotRPC(ctx, addr, question{Ask: askHello}); errors.Is(err, metaraft.ErrOtherCluster) {
					l.peers.split.note(r.Me)
				}
			})
		}
		asking.Wait()
	}
}

func (l *Local) missingAddresses() (addresses []string) {
	others := l.Addresses.Others(l.Node)
	switch {
	case !l.peers.entered.Load() || l.members.Removed():
		return nil
	case len(others) == 0:
		return l.Joins.Addresses
	}
	for _, node := range slices.DeleteFunc(others, l.Presence.Linked) {
		addresses = append(addresses, l.Addresses.Address(node))
	}
	return addresses
}
