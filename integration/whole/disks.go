package whole

import (
	"errors"
	"time"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/identity"
	clustermembership "github.com/millrace/millrace/cluster/membership"
	"github.com/millrace/millrace/replication/protocol"
)

// This file replaces disks, and keeps track of what M2 to M5 assume about that: a disk is emptied or
// restored only in a settled cluster with three replicas, and a running node remembers a later generation.

// witnessTime is how long a witness must be there once a restored node has started.
const witnessTime = 3 * time.Second

// replaceDisk kills a node, and gives it a copy of a snapshot, or an empty disk.
func (w *world) replaceDisk(m *machine, snapshot string) {
	w.recordCalls()
	if harmless := m.removal == removed && snapshot == ""; w.settled < 3 && !harmless {
		w.exempt("a disk was replaced without three settled nodes")
	}
	w.kill(m)
	m.dir = w.copyDir(snapshot)
	m.restored = m.isMember()
	m.membership = membership{}
	if m.removal == removed && !m.restored {
		m.removal = staying // it joins as a new node
	}
}

// isMember tells whether the machine's disk says so.
func (m *machine) isMember() bool {
	id := m.identity()
	return id.Cluster != "" && !id.Founding && !id.Joining
}

func (w *world) watchWitnesses() {
	for _, m := range w.where(func(m *machine) bool { return errors.Is(m.exit(), cluster.ErrOldCopy) }) {
		m.restored = false
	}
	for _, m := range w.where(func(m *machine) bool { return m.restored && m.runs() }) {
		if len(w.where(func(other *machine) bool { return w.witnesses(other, m) })) == 0 {
			w.exempt("a restored node has started without a witness")
		}
		m.restored = time.Since(m.process.started) < witnessTime
	}
}

// witnesses tells whether a member can tell a restored node that its disk is an old copy. Members forget a removed node.
func (w *world) witnesses(member, restored *machine) bool {
	if !member.runs() || member.process.signaled.Err() != nil || member.removal != staying || !w.network.connected(member.number, restored.number) {
		return false
	}
	if !w.network.lookupsWork() {
		return false
	}
	id, _ := identity.Load(restored.snapshot)
	own := identity.OpenGenerations(restored.snapshot).Own(id.Disk)
	return member.dir != "" && member.knows(restored) && identity.OpenGenerations(member.dir).Of(protocol.NodeID(restored.name())).Number > own.Number
}

// recoverAlone gives up all other nodes.
func (w *world) recoverAlone(m *machine) {
	w.exempt("a recovery gives up data")
	w.kill(m)
	w.must(clustermembership.Recover(m.dir, nil))
}
