package planner

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file decides which streams should have a replica on one node.
//
// The catalog places replicas, but this node's copy of it may lag. A fence, the
// coordinator's request that begins an election, therefore carries its stream, and the newer
// of the two states counts. A Roster only decides. Package hosting and the simulator act on
// its answers.

// Roster is what one node knows about streams beyond its view of the catalog. It has no
// lock. A nil view stands for a catalog that is not open yet.
type Roster struct {
	node protocol.NodeID
	// fenced holds the state that a fence carried, until the view catches up with it.
	fenced map[chunk.Incarnation]*catalog.Stream
	// deleted holds when each stream was deleted. A late fence must not bring one back.
	deleted map[chunk.Incarnation]int64
}

// Beyond deletionsKept, a deletion is forgotten after deletionMillis. No fence travels
// for that long.
const (
	deletionsKept  = 4096
	deletionMillis = 60_000
)

// NewRoster returns the roster of a node that has just started.
func NewRoster(node protocol.NodeID) *Roster {
	return &Roster{node: node, fenced: map[chunk.Incarnation]*catalog.Stream{}, deleted: map[chunk.Incarnation]int64{}}
}

// Stream returns the newest known state of a stream, or nil.
func (r *Roster) Stream(view *catalog.State, i chunk.Incarnation) *catalog.Stream {
	var s *catalog.Stream
	if view != nil {
		s, _ = view.Incarnation(i)
	}
	if fenced := r.fenced[i]; newer(fenced, s) {
		return fenced
	}
	return s
}

func newer(a, b *catalog.Stream) bool {
	return a != nil && (b == nil || a.Epoch > b.Epoch || a.ConfigVersion > b.ConfigVersion)
}

// Placed reports whether s, which may be nil, has a replica on this node. It reads
// nothing that other methods change.
func (r *Roster) Placed(s *catalog.Stream) bool {
	if s == nil {
		return false
	}
	_, ok := s.Replica(r.node)
	return ok
}

// Fate is what should become of a stream's replica on this node.
type Fate int

const (
	Runs    Fate = iota
	Retired      // the stream is deleted, and the files stay for an undelete
	Removed
)

// Fate says whether this node should run a stream's replica, keep only its files, or remove it. It
// also returns the stream, whether live or deleted and still kept, or else nil. It looks for both
// in one view, because a stream that is undeleted between two views could be missed in both.
func (r *Roster) Fate(view *catalog.State, i chunk.Incarnation) (Fate, *catalog.Stream) {
	s := r.Stream(view, i)
	deleted := kept(view, i)
	switch {
	case r.Placed(s):
		return Runs, s
	case r.Placed(deleted):
		return Retired, deleted
	}
	return Removed, cmp.Or(s, deleted)
}

func kept(view *catalog.State, i chunk.Incarnation) *catalog.Stream {
	if view != nil {
		if d, ok := view.Deleted(i); ok {
			return d.Stream
		}
	}
	return nil
}

// DeletedAt returns when this node learned of a stream's deletion, or 0.
func (r *Roster) DeletedAt(i chunk.Incarnation) (millis int64) { return r.deleted[i] }

// Fenced takes the stream that a fence carried. It returns the state with which to start
// the replica, or the reason to refuse the fence.
func (r *Roster) Fenced(view *catalog.State, carried *catalog.Stream) (*catalog.Stream, error) {
	s := r.Stream(view, carried.Incarnation)
	if newer(carried, s) {
		if _, gone := r.deleted[carried.Incarnation]; gone || kept(view, carried.Incarnation) != nil {
			return nil, fmt.Errorf("%w: %q was deleted", catalog.ErrStreamMissing, carried.Name)
		}
		s = carried
		r.fenced[carried.Incarnation] = carried
	}
	if !r.Placed(s) {
		return nil, fmt.Errorf("stream %q has no replica on %s", s.Name, r.node)
	}
	return s, nil
}

// Changed takes changes that the view already shows. It returns the streams whose
// replicas on this node must be started, reconfigured or removed.
func (r *Roster) Changed(changes []catalog.Change, nowMillis int64) (affected []chunk.Incarnation) {
	for _, c := range changes {
		if c.Kind == catalog.KeepingEnded && r.Placed(c.Before) {
			affected = append(affected, c.Before.Incarnation)
		}
		if c.Kind != catalog.StreamChanged {
			continue
		}
		i := cmp.Or(c.Stream, c.Before).Incarnation
		// A snapshot may skip every state that placed a fenced replica here.
		if r.Placed(c.Before) || r.Placed(c.Stream) || r.Placed(r.fenced[i]) {
			affected = append(affected, i)
		}
		if c.Stream == nil {
			r.markDeleted(i, nowMillis)
			continue
		}
		delete(r.deleted, i) // it may have been undeleted
		if !newer(r.fenced[i], c.Stream) {
			delete(r.fenced, i)
		}
	}
	return affected
}

func (r *Roster) markDeleted(i chunk.Incarnation, nowMillis int64) {
	if len(r.deleted) >= deletionsKept {
		maps.DeleteFunc(r.deleted, func(_ chunk.Incarnation, at int64) bool { return nowMillis-at > deletionMillis })
	}
	delete(r.fenced, i)
	r.deleted[i] = nowMillis
}

// Unlisted returns the streams that a fence carried and that the view lacks.
//
// Usually the view is just behind. But a node that catches up from a snapshot sees no
// change for a stream that was created and deleted before that snapshot. So the caller
// waits until its view is current, and then passes the list to DropUnlisted.
func (r *Roster) Unlisted(view *catalog.State) []chunk.Incarnation {
	return missingFrom(view, slices.Sorted(maps.Keys(r.fenced)))
}

// DropUnlisted marks the streams as deleted that even a current view lacks, and returns them.
func (r *Roster) DropUnlisted(current *catalog.State, unlisted []chunk.Incarnation, nowMillis int64) []chunk.Incarnation {
	gone := missingFrom(current, unlisted)
	for _, i := range gone {
		r.markDeleted(i, nowMillis)
	}
	return gone
}

func missingFrom(view *catalog.State, streams []chunk.Incarnation) []chunk.Incarnation {
	return slices.DeleteFunc(streams, func(i chunk.Incarnation) bool {
		_, listed := view.Incarnation(i)
		return listed
	})
}

// FolderAction is what a starting node does with a stream's folder.
type FolderAction int

const (
	Keep       FolderAction = iota
	Remove                  // the stream was moved or deleted while the node was down
	Quarantine              // nothing is known of the stream; the catalog may have been rolled back
)

// Folder decides about a folder once the view is current. s is the result of Fate, and
// deleted says whether the metadata has recorded the stream's deletion.
func (r *Roster) Folder(s *catalog.Stream, deleted bool) FolderAction {
	switch {
	case r.Placed(s):
		return Keep
	case s != nil, deleted:
		return Remove
	}
	return Quarantine
}
