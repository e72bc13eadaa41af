package membership

import (
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/replication/protocol"
)

// An outdated node runs on an old copy of its data directory, so it lacks votes, entries and messages
// that it has acknowledged. It keeps its raft closed until the others have committed a
// catalog.MarkOutdated without it. That makes its replicas non-voting. It also proves that a majority
// of the others holds every earlier entry, so the node's old log can no longer decide an election.
//
// The others can't do that if they are outdated too, as after a restore of snapshots that were
// taken one after the other. Once every member answers, the outdated ones then open their rafts
// one at a time. The first majority so includes every node that is not outdated, and the newest
// log wins. Starting over with a new disk id would not work here: streams with a majority on
// outdated nodes would stop.

const (
	// AcceptFile is the name of the file by which an operator lets an outdated node start without the missing ones.
	AcceptFile = "accept-old-copy"
	// turnTimeout is how long the nodes with an open raft get to elect a leader, before the next outdated one joins them.
	turnTimeout = 3 * time.Second
)

// turnOf returns an outdated node's place among those that open their rafts without a MarkOutdated,
// from 1. It returns 0 if the node must wait: a missing member may have newer data, or the others can
// do without it.
func turnOf(self protocol.NodeID, others []protocol.NodeID, records map[protocol.NodeID]record) int {
	turn := 1
	needed := len(others) < 2
	for _, node := range others {
		r, answered := records[node]
		if !answered {
			return 0
		}
		needed = needed || r.outdated
		if r.outdated && node < self {
			turn++
		}
	}
	if !needed {
		return 0
	}
	return turn
}

// noticeOutdated compares this directory's generation, a number that rises while the node runs, with
// the one that a witness remembers. listed is the witness's entry for this node.
func (l *Local) noticeOutdated(witness protocol.NodeID, listed identity.Peer, seen identity.Generation) {
	id := l.Identity.Get()
	// A node with other members learns of a newer disk from a majority, and starts over (comeback.go).
	newerDisk := listed.Version > id.Since && !id.Joining && len(l.Addresses.Others(l.Node)) == 0
	comparable := seen.Disk == id.Disk || newerDisk
	if !comparable || seen.Number <= max(l.peers.generation().Number, l.Generations.Missed()) {
		return
	}
	l.Log.Warn("the data directory is an old copy, and lacks what this node has acknowledged since", "witness", witness, "last_seen", timeOf(seen.Number))
	l.Generations.Miss(seen.Number)
	l.logUnsaved(l.Generations.Save(l.Raft.CheckDir))
}

// askForMark asks running members to propose a catalog.MarkOutdated for this node, and tells whether it
// is committed.
func (l *Local) askForMark(ctx context.Context, addresses []string) bool {
	missed := l.Generations.Missed()
	for _, addr := range addresses {
		if _, err := l.peers.oneShotRPC(ctx, addr, question{Ask: askMark}); err == nil {
			l.advance(missed)
			return true
		}
	}
	return false
}

// forwardMark answers askMark.
func (l *Local) forwardMark(ctx context.Context, node protocol.NodeID) error {
	if err := l.checkMember(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, oneShotTimeout)
	defer cancel()
	return l.proposeMark(ctx, node)
}

// markOutdated proposes this node's catalog.MarkOutdated through its own raft, if one is due.
func (l *Local) markOutdated(ctx context.Context) error {
	missed := l.Generations.Missed()
	if missed == 0 {
		return nil
	}
	if l.members.isSoleVoter() { // no other node holds what it has lost (sole.go)
		l.Raft.Fail(oldCopyError(l.Node, l.Dir))
		return l.Raft.Err()
	}
	err := l.proposeMark(ctx, l.Node)
	if err == nil {
		l.advance(missed)
	}
	return err
}

// proposeMark asks the catalog to mark a node as outdated, and ignores two refusals. If the catalog
// lacks the node, it was removed, and learns that when it registers. If the catalog's version is
// too old for the command, all nodes were restored to a state before the upgrade, and go on from
// there.
func (l *Local) proposeMark(ctx context.Context, node protocol.NodeID) error {
	err := l.Raft.Do(ctx, &catalog.MarkOutdated{ID: node})
	if errors.Is(err, catalog.ErrNodeMissing) || errors.Is(err, catalog.ErrOldMember) {
		return nil
	}
	return err
}
