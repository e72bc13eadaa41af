package whole

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/cluster/raftstore"
	"github.com/millrace/millrace/replication/protocol"
)

// This file checks who votes. M2 and M3 rest on that, but a wrong vote breaks them only after several more faults.

const (
	votersMin = 3
	// demotionTime is what a leader gets beyond replicas.replace_after.
	demotionTime = 4 * time.Second
)

// votes is what these checks remember. Only the operator's goroutine uses it, except for failure.
type votes struct {
	watched   map[*process]bool
	absences  map[absence]time.Time // when each began
	oldCopies map[*machine]*oldCopy
	failure   atomic.Pointer[string]
}

// absence is the time after a process's end, under one leader.
type absence struct {
	dead, leader *process
	term         uint64
}

// oldCopy is a restored disk whose node is not ready yet.
type oldCopy struct {
	before *catalog.State
	voters []int
	// outvoted means that a majority of the voters could do without it at some time.
	outvoted bool
}

func newVotes() *votes {
	return &votes{watched: map[*process]bool{}, absences: map[absence]time.Time{}, oldCopies: map[*machine]*oldCopy{}}
}

func votersOf(c *cluster.Cluster) (voters []int) {
	ended, cancel := context.WithCancel(context.Background())
	cancel() // so the node gives its own view
	for _, member := range c.Members().Overview(ended).Members {
		if member.Voter {
			voters = append(voters, nodeNumber(string(member.ID)))
		}
	}
	return voters
}

func (w *world) watchVotes() {
	if w.votes == nil || !w.protected() {
		return
	}
	if failure := w.votes.failure.Load(); failure != nil {
		w.fail("M3: %s", *failure)
	}
	for _, m := range w.where(func(m *machine) bool { return m.node() != nil }) {
		c := m.node().AdminParts().Cluster
		if !w.votes.watched[m.process] {
			w.votes.watched[m.process] = true
			w.votes.watchDisks(c, &w.events)
		}
		if m.process.settings.replaceAfter > 0 && c.RaftStatus().Leads {
			w.checkDeadVoters(m, c)
		}
	}
	for m, old := range w.votes.oldCopies {
		if m.runs() {
			w.checkOldCopy(m, old)
		}
	}
}

// watchDisks checks a member's votes at the moment at which the leader records a new disk for it.
func (v *votes) watchDisks(c *cluster.Cluster, counts *events) {
	before := c.View()
	c.Subscribe(func([]catalog.Change) {
		now := c.View()
		for n := range now.Nodes() {
			if old, known := before.Node(n.ID); known && old.Disk != n.Disk && c.RaftStatus().Leads {
				counts.add("new disks", 1)
				go v.checkNewDisk(c, now, n.ID) // this callback must not block; no virtual time passes
			}
		}
		before = now
	})
}

func (v *votes) checkNewDisk(c *cluster.Cluster, view *catalog.State, node protocol.NodeID) {
	if slices.Contains(votersOf(c), nodeNumber(string(node))) {
		v.failure.Store(new(fmt.Sprintf("%s has lost its disk, and keeps its vote on the metadata", node)))
	}
	for s := range view.Streams() {
		if r, has := s.Replica(node); has && r.Voter && !r.NonVoting && len(s.Voters()) > 1 {
			v.failure.Store(new(fmt.Sprintf("%s has lost its disk, and keeps its vote on %s", node, s.Name)))
		}
	}
}

func (w *world) checkDeadVoters(leader *machine, c *cluster.Cluster) {
	voters := votersOf(c)
	for _, m := range w.where(func(m *machine) bool { return !m.runs() }) {
		a := absence{dead: m.process, leader: leader.process, term: c.RaftStatus().Term}
		began, known := w.votes.absences[a]
		switch votes := slices.Contains(voters, m.number); {
		case !votes || len(voters) <= votersMin:
			if known && !votes && time.Since(began) >= leader.process.settings.replaceAfter/2 {
				w.events.add("demoted dead voters", 1)
			}
			delete(w.votes.absences, a)
		case !known:
			w.votes.absences[a] = time.Now()
		case time.Since(began) > leader.process.settings.replaceAfter+demotionTime:
			w.fail("M2: %s has been dead for %v, and is still one of %d voters", m.name(), time.Since(began), len(voters))
		}
	}
}

// noteDisk follows the step that has replaced a machine's disk.
func (w *world) noteDisk(m *machine) {
	delete(w.votes.oldCopies, m)
	witness := w.servingNode()
	if !m.restored || m.removal != staying || witness == nil {
		return
	}
	c := witness.node().AdminParts().Cluster
	old := &oldCopy{before: c.View(), voters: votersOf(c)}
	// A copy from a smaller cluster may take itself to be needed.
	old.outvoted = slices.ContainsFunc(w.named(old.voters), func(other *machine) bool { return other != m && !m.knows(other) })
	w.votes.oldCopies[m] = old
}

// checkOldCopy fails if a restored node helps to form a quorum, or if its replicas count without catching up.
func (w *world) checkOldCopy(m *machine, old *oldCopy) {
	old.outvoted = old.outvoted || isMajority(w.where(func(other *machine) bool { return other != m && other.runs() }), old.voters)
	if m.node() == nil {
		return
	}
	delete(w.votes.oldCopies, m)
	w.events.add("old copies", 1)
	if !old.outvoted {
		w.fail("M3: the old copy of %s has voted, because the others were no quorum", m.name())
	}
	c := m.node().AdminParts().Cluster
	for s := range old.before.Streams() {
		then, had := s.Replica(c.Node())
		if later, exists := c.View().Incarnation(s.Incarnation); exists && had && len(s.Voters()) >= votersMin {
			if now, has := later.Replica(c.Node()); has && now.Registration == then.Registration {
				w.fail("M3: the old copy of %s keeps its vote on %s", m.name(), s.Name)
			}
		}
	}
}

// checkServers fails if raft still counts a removed node. No status shows that, so it reads a member's disk.
func (w *world) checkServers() {
	why := w.eventually(quorumTimeout, func() string {
		synctest.Wait()
		store, err := raftstore.Open(w.copyDir(w.servingNode().dir), hclog.NewNullLogger(), func(error) {})
		w.must(err)
		defer store.Close()
		servers, err := metaraft.StoredServers(store)
		w.must(err)
		for _, s := range servers {
			if m := w.machine(nodeNumber(string(s.ID))); m.removal == removed {
				return m.name()
			}
		}
		return ""
	})
	if why != "" {
		w.fail("M5: %s was removed, and is still one of raft's servers", why)
	}
}
