package replication

import (
	"slices"
	"time"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// LookEvery is how often a node calls DelayWatch.Look.
	LookEvery = time.Second
	// DelayMax is how long a commit may take to reach a follower, and a chunk to be committed. A
	// consumer should be moved off a lagging replica within ten seconds. Noticing the lag takes up
	// to DelayMax plus LookEvery, which leaves one second for the move.
	DelayMax = 8 * time.Second
)

// Behind lists, for each node, the streams in which its follower lacks the commit of DelayMax
// ago. The streams are sorted.
type Behind map[protocol.NodeID][]chunk.Incarnation

// On returns the streams in which a node's follower is behind.
func (b Behind) On(node string) []chunk.Incarnation { return b[protocol.NodeID(node)] }

// Has reports whether a node's follower of a stream is behind.
func (b Behind) Has(node protocol.NodeID, stream chunk.Incarnation) bool {
	_, found := slices.BinarySearch(b[node], stream)
	return found
}

// LeaderProgress says how far a leader and its followers are.
type LeaderProgress struct {
	Stream       chunk.Incarnation
	Epoch        chunk.Epoch
	Tail, Commit chunk.LSN
	Followers    []Follower
	Confirmed    uint64 // entries; duplicates are confirmed without a commit
	Pending      bool   // something waits for the log or for its commit
	Full         bool   // a lack of disk space holds the publishers
}

// Progress describes the replicas that lead, sorted by stream. It leaves out idle ones without
// followers. It waits for neither a replica's event loop nor the disk.
func (n *Node) Progress() (leaders []LeaderProgress) {
	n.EachReplica(func(r *Replica) {
		if l := r.progress(); l.Epoch != 0 && (len(l.Followers) > 0 || l.Pending) {
			leaders = append(leaders, l)
		}
	})
	return leaders
}

func (r *Replica) progress() LeaderProgress {
	commit, _ := r.committed.get()
	c := &r.counters
	c.mu.Lock()
	defer c.mu.Unlock()
	return LeaderProgress{
		Stream: r.Incarnation(), Epoch: c.epoch, Tail: c.tail, Commit: commit, Followers: slices.Clone(c.followers),
		Confirmed: c.confirmed.Load(),
		Pending:   c.tail > commit || r.assembly.queued.Load() > 0,
		Full:      r.assembly.starved.Load() || r.core.node.disk.exhausted.Load(),
	}
}

// Delays are the findings of one call of DelayWatch.Look. The streams are sorted.
type Delays struct {
	Behind Behind
	// Slow lists the streams whose tail of DelayMax ago is not committed.
	Slow []chunk.Incarnation
	// Stuck lists those that have work, and have finished none of it for DelayMax. A slow stream that
	// moves is not stuck, and neither is one that waits for disk space.
	Stuck []chunk.Incarnation
}

// DelayWatch finds the followers that are behind, and the streams that commit nothing. It compares
// with the past, because a number of chunks says nothing: a stuck follower of a quiet stream lacks
// one, and a healthy follower of a busy stream lacks hundreds. The zero value is ready to use.
type DelayWatch struct {
	streams map[chunk.Incarnation]*progressHistory
}

// progressHistory is the recent past of one epoch.
type progressHistory struct {
	epoch   chunk.Epoch
	samples []progressSample // oldest first; only the first may be older than DelayMax
	// reached never decreases, although the leader forgets a follower's acks when their session
	// ends.
	reached map[protocol.NodeID]chunk.LSN
	// still counts the consecutive looks at which the stream had work, but commit and confirmed had
	// not changed. Measuring time instead would make a healthy stream look stuck after the whole
	// process was paused.
	still     int
	commit    chunk.LSN
	confirmed uint64
}

type progressSample struct {
	at           time.Time
	tail, commit chunk.LSN
}

// Look records the result of Node.Progress, and returns the followers and streams that are delayed.
func (w *DelayWatch) Look(now time.Time, leaders []LeaderProgress) Delays {
	known := w.streams
	found := Delays{Behind: Behind{}}
	w.streams = make(map[chunk.Incarnation]*progressHistory, len(leaders))
	for i := range leaders {
		l := &leaders[i]
		h := known[l.Stream]
		if h == nil || h.epoch != l.Epoch {
			h = &progressHistory{epoch: l.Epoch, reached: map[protocol.NodeID]chunk.LSN{}}
		}
		w.streams[l.Stream] = h
		due := h.add(progressSample{now, l.Tail, l.Commit})
		if l.Commit < due.tail {
			found.Slow = append(found.Slow, l.Stream)
		}
		if h.standsStill(l) {
			found.Stuck = append(found.Stuck, l.Stream)
		}
		for _, f := range l.Followers {
			h.reached[f.Node] = max(h.reached[f.Node], l.Tail-chunk.LSN(f.Behind))
			if h.reached[f.Node] < due.commit {
				found.Behind[f.Node] = append(found.Behind[f.Node], l.Stream)
			}
		}
	}
	return found
}

// standsStill records a look, and reports whether the leader is stuck.
func (h *progressHistory) standsStill(l *LeaderProgress) bool {
	waits := l.Pending && !l.Full
	if !waits || l.Commit != h.commit || l.Confirmed != h.confirmed {
		h.still = 0
	}
	if waits {
		h.still++
	}
	h.commit = l.Commit
	h.confirmed = l.Confirmed
	return h.still > int(DelayMax/LookEvery)
}

// add records a sample. It returns the state of DelayMax ago, or zero if the epoch is younger.
func (h *progressHistory) add(s progressSample) progressSample {
	if n := len(h.samples); n == 0 || h.samples[n-1].tail != s.tail || h.samples[n-1].commit != s.commit {
		h.samples = append(h.samples, s)
	}
	// Half a period of slack keeps a tick that comes a moment early from costing a whole one.
	old := func(i int) bool { return i < len(h.samples) && s.at.Sub(h.samples[i].at) > DelayMax-LookEvery/2 }
	for old(1) {
		h.samples = slices.Delete(h.samples, 0, 1)
	}
	if !old(0) {
		return progressSample{}
	}
	return h.samples[0]
}
