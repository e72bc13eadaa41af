package whole

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/replication/protocol"
)

// This file checks M1: a node that has heard of a cluster founds no other, and two clusters that meet both report it.
//
// The test can't read the nodes' encrypted calls. So it takes a node to have heard of a cluster if a member
// was within reach since the node's start, or for hearingTime, and one of the two had the other's address.

const (
	// hearingTime outlasts a round of calls in which another address times out.
	hearingTime = 3 * time.Second
	// splitTimeout is how long two clusters may take to report each other.
	splitTimeout = 20 * time.Second
)

// founding follows a process that has started without a cluster.
type founding struct {
	line    []byte                    // that it logs when it founds one; nil if it can't
	founded atomic.Pointer[time.Time] // when it did
	since   map[*machine]time.Time    // the members that are within reach
	heard   map[*machine]string       // the members that it must have heard, with their clusters
}

func (f *founding) begin(m *machine) {
	switch id := m.identity(); {
	case len(m.settings.join) > 0 && id.Cluster == "":
		f.line = []byte("founding a cluster")
	case len(m.settings.join) == 0 && (id.Cluster == "" || id.Founding):
		f.line = []byte("cluster founded")
	}
	f.since = map[*machine]time.Time{}
	f.heard = map[*machine]string{}
}

func (f *founding) read(line []byte) {
	if f.line != nil && bytes.Contains(line, f.line) {
		f.founded.Store(new(time.Now()))
	}
}

func (w *world) watchFounders() {
	for _, m := range w.where(func(m *machine) bool { return m.runs() && m.process.founding.line != nil }) {
		f := &m.process.founding
		founded := f.founded.Load()
		if founded == nil && m.node() != nil { // it has joined
			f.line = nil
			continue
		}
		w.noteHeard(m, founded)
		if founded == nil {
			continue
		}
		f.line = nil
		for other, cluster := range f.heard {
			if cluster != m.identity().Cluster && cluster == other.identity().Cluster {
				w.fail("M1: %s has founded a cluster, although it had heard of that of %s", m.name(), other.name())
			}
		}
	}
}

func (w *world) noteHeard(m *machine, founded *time.Time) {
	f := &m.process.founding
	until := time.Now()
	if founded != nil {
		until = *founded
	}
	for _, other := range w.where(func(other *machine) bool { return other != m }) {
		if !w.tellsOfCluster(other, m) {
			delete(f.since, other)
			continue
		}
		if f.since[other].IsZero() {
			f.since[other] = time.Now()
		}
		fromTheStart := f.since[other].Equal(m.process.started) && founded != nil
		if fromTheStart || until.Sub(f.since[other]) >= hearingTime {
			f.heard[other] = other.identity().Cluster
		}
	}
}

// tellsOfCluster reports whether an empty node calls a member, or is called by it.
func (w *world) tellsOfCluster(member, empty *machine) bool {
	if !member.runs() || member.process.signaled.Err() != nil || !w.network.connected(member.number, empty.number) {
		return false
	}
	if !w.network.lookupsWork() {
		return false
	}
	if len(empty.process.join) > 0 {
		return w.hasInJoinList(empty, member.number) && member.identity().Cluster != ""
	}
	return member.isMember() && member.removal == staying && empty.removal == staying && w.hasInBook(member, empty)
}

// knows tells whether a node has another one in its address book.
func (m *machine) knows(other *machine) bool { return m.addressOf(other) != "" }

func (m *machine) addressOf(other *machine) string {
	book, err := identity.OpenAddressBook(m.dir)
	if err != nil {
		return ""
	}
	return book.Address(protocol.NodeID(other.name()))
}

// isSplit tells whether the disks hold members of two clusters, whether those run or not.
func (w *world) isSplit() bool {
	clusters := map[string]bool{}
	for _, m := range w.where((*machine).isMember) {
		clusters[m.identity().Cluster] = true
	}
	return len(clusters) > 1
}

// readyClusters groups the ready nodes by their clusters.
func (w *world) readyClusters() map[string][]*machine {
	clusters := map[string][]*machine{}
	for _, m := range w.where(func(m *machine) bool { return m.node() != nil && !m.node().Health().Removed }) {
		id := m.node().AdminParts().Cluster.ID()
		clusters[id] = append(clusters[id], m)
	}
	return clusters
}

// checkSplit fails unless each pair of clusters that meet reports it.
func (w *world) checkSplit() {
	if why := w.eventually(splitTimeout, w.unreportedSplit); why != "" {
		w.fail("M1: %s", why)
	}
}

func (w *world) unreportedSplit() string {
	clusters := w.readyClusters()
	for id, callers := range clusters {
		for otherID, called := range clusters {
			if id == otherID {
				continue
			}
			if caller, other, meet := w.firstMeeting(callers, called); meet && !(w.reports(caller, "cluster_split") && w.reports(other, "cluster_split")) {
				return fmt.Sprintf("%s and %s are in different clusters, and not both report it", caller.name(), other.name())
			}
		}
	}
	return ""
}

// firstMeeting finds a node of one cluster that has the address of a node of another.
func (w *world) firstMeeting(callers, called []*machine) (caller, other *machine, meet bool) {
	for _, caller := range callers {
		for _, other := range called {
			if w.hasInJoinList(caller, other.number) || w.hasInBook(caller, other) {
				return caller, other, true
			}
		}
	}
	return nil, nil, false
}
