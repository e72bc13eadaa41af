package membership

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/metaraft"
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

// noticeOutdated compares this directory's generation, a number that rises while the node
// runs, with what the other nodes remember.
func (l *Local) noticeOutdated(records map[protocol.NodeID]record) {
	own := l.peers.generation()
	for node, r := range records {
		if seen := r.generation; seen.Disk == own.Disk && seen.Number > max(own.Number, l.Generations.Missed()) {
			l.Log.Warn("the data directory is an old copy: its replicas vote again once they have caught up, and streams "+
				"without another replica lack their newer messages", "witness", node, "last_seen", timeOf(seen.Number))
			l.Generations.Miss(seen.Number)
		}
	}
	l.logUnsaved(l.Generations.Save(l.Raft.CheckDir))
}

// awaitMark returns when this node may open its raft.
func (l *Local) awaitMark(ctx context.Context) error {
	others := l.Addresses.Others(l.Node)
	accept := filepath.Join(l.Dir, AcceptFile)
	for waiting, reported := time.Now(), time.Now(); l.Generations.Missed() > 0; {
		records := map[protocol.NodeID]record{}
		if err := l.peers.collectRecords(ctx, records, func() bool { return false }); err != nil {
			return err
		}
		l.noticeOutdated(records)
		if l.askForMark(ctx, records) {
			l.advance(l.Generations.Missed())
			return nil
		}
		if _, err := os.Lstat(accept); err == nil {
			l.Log.Warn("the node starts from an old copy without the missing nodes", "because_of", accept)
			return nil
		}
		if turn := turnOf(l.Node, others, records); turn == 0 {
			waiting = time.Now()
		} else if time.Since(waiting) >= time.Duration(turn)*turnTimeout {
			l.Log.Warn("too few nodes have a current data directory: the cluster continues from the newest copies")
			return nil
		}
		why := "its data directory is an old copy, so it waits for the other nodes to form a quorum"
		if missing := silentNodes(others, records); len(missing) > 0 {
			why += fmt.Sprintf("; missing: %s; if they are lost for good, create the file %s to give up what only they have", commaList(missing), accept)
		}
		l.Waiting(why)
		if time.Since(reported) >= reportEvery {
			reported = time.Now()
			l.Log.Warn("the node is not ready", "why", why)
		}
		if err := l.Raft.Pause(ctx, searchPause, errAlone); err != nil {
			return err
		}
	}
	return nil
}

// askForMark asks a running member to propose a catalog.MarkOutdated for this node, and tells whether it
// is committed.
func (l *Local) askForMark(ctx context.Context, records map[protocol.NodeID]record) bool {
	for _, r := range records {
		if !r.entered {
			continue
		}
		if _, err := l.peers.oneShotRPC(ctx, r.address, question{Ask: askMark}); err == nil {
			return true
		}
	}
	return false
}

// forwardMark answers askMark.
func (l *Local) forwardMark(ctx context.Context, node protocol.NodeID) error {
	if !l.peers.entered.Load() {
		return fmt.Errorf("%w: node %s has not been admitted itself yet", metaraft.ErrUnavailable, l.Node)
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
