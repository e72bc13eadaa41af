package sim

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// ghost is the truth about a stream: what is committed, and what was ever said.
type ghost struct {
	commit chunk.LSN
	at     []facts // of the committed chunks, by LSN − 1
	// written are all chunks that any replica ever held: one place, one chunk (I3).
	written map[chunk.Tail]facts
	// copies has the written chunks that are not committed, if the stream has a retention.
	copies    map[chunk.Tail]segstore.View
	leaders   map[chunk.Epoch]*protocol.Replica
	uids      []uint64          // of the committed records, by offset
	sequences map[string]uint64 // committed, by reference
	order     map[int]uint64    // last committed id of each publisher
	tracking  *tracking.State   // fold of the committed chunks
	units     []unit
	// recency is, for each reference, the LSN of the last chunk with a sequence of
	// it; window is how many of them tracking keeps (I15).
	recency map[string]chunk.LSN
	window  int
	// takenIn is the epoch that a reference's last sequence was committed in.
	takenIn map[string]chunk.Epoch
	// lostBytes is the most that a replica ever had above the point at which its log was truncated. Its
	// retention had counted that too.
	lostBytes int64
	parts     map[int]int               // of each publisher's last id
	epochOf   map[chunk.LSN]chunk.Epoch // first epoch that was written at an LSN
	// seen is when each chunk was written first, when the same of each committed
	// record. Both are kept only where the run is about ages.
	seen map[chunk.Tail]stored
	when []stored
}

// facts are what must be the same wherever a chunk is.
type facts struct {
	tail    chunk.Tail
	kind    chunk.Type
	base    chunk.Offset
	records uint32
	digest  chunk.Digest // after
	dataCRC uint32
	stamp   chunk.Timestamp
	bytes   int64 // of a user chunk, as retention counts
}

// unit is a run of user bytes that retention takes as a whole (I21).
type unit struct {
	first chunk.Offset
	bytes int64
}

func newGhost(caps tracking.Caps) ghost {
	return ghost{
		written: map[chunk.Tail]facts{}, copies: map[chunk.Tail]segstore.View{}, leaders: map[chunk.Epoch]*protocol.Replica{},
		sequences: map[string]uint64{}, order: map[int]uint64{},
		tracking: tracking.New(caps, 1),
		recency:  map[string]chunk.LSN{}, window: caps.Publishers, takenIn: map[string]chunk.Epoch{},
		parts: map[int]int{}, epochOf: map[chunk.LSN]chunk.Epoch{}, seen: map[chunk.Tail]stored{},
	}
}

func factsOf(h *chunk.Header) facts {
	f := facts{h.Tail(), h.Type, h.BaseOffset, h.Records, h.DigestAfter(), h.DataCRC, h.Timestamp, 0}
	if h.Type == chunk.User {
		f.bytes = h.UserBytes()
	}
	return f
}

// stored returns the index of a reference's committed stored offset.
func (g *ghost) stored(ref string) (index int, ok bool) {
	s, ok := g.tracking.Offset([]byte(ref))
	return int(s.Offset & (1<<storeBits - 1)), ok
}

// epoch returns the epoch of the last committed chunk, or 0.
func (g *ghost) epoch() chunk.Epoch {
	if g.commit == 0 {
		return 0
	}
	return g.at[g.commit-1].tail.Epoch
}

// epochAtOffset returns the epoch of the committed chunk that holds an offset, or 0.
func (g *ghost) epochAtOffset(o chunk.Offset) chunk.Epoch {
	for _, f := range slices.Backward(g.at) {
		if f.kind == chunk.User && f.base <= o {
			return f.tail.Epoch
		}
	}
	return 0
}

// replicaGhost is what the observer remembers of one replica, beyond its lives.
type replicaGhost struct {
	run     *protocol.Replica
	promise chunk.Epoch // answered for (A2)
	commit  chunk.LSN   // of this run
	durable chunk.LSN
	// epochs are those of the chunks that were looked at, by LSN − 1; 0 for what
	// is missing.
	epochs []chunk.Epoch
	// torn: the last life ended inside of a step, which may have truncated the log.
	torn   bool
	looked int
	start  chunk.LSN // log start at the last look
	// ack is the last one that the replica has sent. It was durable then.
	ack protocol.Message
	// lastCommit is what a leader had committed when a disk fault ended its run. The observer
	// misses a commit of that last iteration, because the log is closed by then.
	lastCommit chunk.LSN
	// shape is a hash of the rewritten segments when the table was last checked.
	shape uint64
}

// heldCommitted returns the last committed chunk that the replica was seen to hold.
func (g *replicaGhost) heldCommitted(s *stream) chunk.LSN {
	lsn := min(chunk.LSN(len(g.epochs)), s.ghost.commit)
	for lsn > 0 && g.epochs[lsn-1] != s.ghost.at[lsn-1].tail.Epoch {
		lsn--
	}
	return lsn
}

// loses notes what goes above a tail.
func (g *replicaGhost) loses(s *stream, tail chunk.LSN) {
	var bytes int64
	for lsn := tail + 1; lsn <= chunk.LSN(len(g.epochs)); lsn++ {
		bytes += s.ghost.written[chunk.Tail{Epoch: g.epochs[lsn-1], LSN: lsn}].bytes
	}
	s.ghost.lostBytes = max(s.ghost.lostBytes, bytes)
}

func (g *replicaGhost) endRun() { g.run = nil }

// replica returns the running replica of a stream on a node, if there is one.
func (n *node) replica(s *stream) (*replication.Replica, *segstore.Log, *protocol.Replica) {
	if !n.up || n.dead {
		return nil, nil, nil
	}
	r, ok := n.repl.Replica(s.inc)
	if !ok {
		return nil, nil, nil
	}
	log, p := r.Inspect()
	return r, log, p
}

// epochAt is the epoch of an LSN in a replica's log.
func epochAt(p *protocol.Replica, n chunk.LSN) chunk.Epoch {
	var e chunk.Epoch
	for _, l := range p.Epochs() {
		if l.LSN <= n {
			e = l.Epoch
		}
	}
	return e
}

// observeCommit takes what a leader has committed into the ghost. One that was
// deposed in the same iteration may have committed before.
func (ck *checker) observeCommit(n *node, s *stream) {
	w := ck.w
	_, log, p := n.replica(s)
	if p == nil || w.failure != nil {
		return
	}
	l, leads := p.Leading()
	commit, _ := p.Commit()
	g := &s.ghost
	if commit <= g.commit || !leads && (l.Epoch() == 0 || g.leaders[l.Epoch()] != p) {
		return
	}
	if e := epochAt(p, commit); e != l.Epoch() {
		w.violate("I5", "%s commits %d of epoch %d in epoch %d", n.id, commit, e, l.Epoch())
		return
	}
	if !s.deleted { // else others may have thrown away what they acked
		ck.checkMajority(n, s, l, commit)
	}
	if l.Epoch() > 1 && g.commit < commit && (g.commit == 0 || g.at[g.commit-1].tail.Epoch < l.Epoch()) {
		w.reach(markBarrier)
		if epochAt(p, g.commit+1) < l.Epoch() {
			w.reach(markOlderEpochs)
		}
	}
	if g.commit > 0 && (p.Tail().LSN < g.commit || log.LogStart().LSN <= g.commit && epochAt(p, g.commit) != g.at[g.commit-1].tail.Epoch) {
		w.violate("I6", "%s leads epoch %d of %s without the committed chunk %v", n.id, l.Epoch(), s, g.at[g.commit-1].tail)
		return
	}
	ck.take(n, s, log, commit)
	w.log("commit", "s%d %d by %s e%d", s.index, g.commit, n.id, l.Epoch())
}

// keepCopy keeps a chunk for take, because retention may delete it in the iteration that commits it.
func (ck *checker) keepCopy(s *stream, v *segstore.View) {
	g := &s.ghost
	at := v.Header.Tail()
	if _, kept := g.copies[at]; !kept && at.LSN > g.commit && (s.settings.RetainBytes > 0 || ck.w.ages != nil || ck.w.previews != nil) {
		g.copies[at] = segstore.View{Header: v.Header, Head: bytes.Clone(v.Head), Data: bytes.Clone(ck.data(v))}
	}
}

// take reads committed chunks from the log of the leader that committed them. If that fails, it
// tries the other replicas, and then the copy of a chunk that retention has deleted.
func (ck *checker) take(n *node, s *stream, log *segstore.Log, commit chunk.LSN) {
	w := ck.w
	g := &s.ghost
	for g.commit < commit {
		v, ok := ck.chunkAt(log, g.commit+1)
		for i := 0; !ok && i < len(w.nodes); i++ {
			if _, other, p := w.nodes[i].replica(s); p != nil && p.Tail().LSN > g.commit && epochAt(p, g.commit+1) == epochOf(log, g.commit+1) {
				v, ok = ck.chunkAt(other, g.commit+1)
			}
		}
		if !ok && g.commit+1 < log.LogStart().LSN {
			v, ok = g.copies[chunk.Tail{Epoch: epochOf(log, g.commit+1), LSN: g.commit + 1}]
		}
		if !ok {
			if w.opts.diskEvery == 0 && !n.dead && w.faults.corruptible == nil {
				w.violate("I6", "%s has committed chunk %d of %s, and nobody has it", n.id, g.commit+1, s)
			}
			return
		}
		ck.committed(s, &v)
		v.Release()
	}
}

func (ck *checker) chunkAt(log *segstore.Log, lsn chunk.LSN) (segstore.View, bool) {
	reader := log.AttachLSN(lsn)
	defer reader.Close()
	v, ok, err := reader.Next(lsn)
	if err != nil || !ok {
		return segstore.View{}, false
	}
	if v.Header.LSN != lsn {
		v.Release()
		return segstore.View{}, false
	}
	return v, true
}

func epochOf(log *segstore.Log, n chunk.LSN) chunk.Epoch {
	var e chunk.Epoch
	for _, l := range log.Epochs() {
		if l.LSN <= n {
			e = l.Epoch
		}
	}
	return e
}

// committed takes one chunk into the ghost.
func (ck *checker) committed(s *stream, v *segstore.View) {
	w := ck.w
	g := &s.ghost
	h := &v.Header
	w.stats.Committed++
	g.at = append(g.at, factsOf(h))
	g.commit = h.LSN
	delete(g.copies, h.Tail())
	if err := g.tracking.Apply(h, h.TrailerOf(v.Head)); err != nil {
		w.violate("I17", "tracking of committed chunk %v: %v", h.Tail(), err)
	}
	if h.Type == chunk.User {
		ck.committedMessages(s, v)
	}
	for _, group := range s.groups {
		group.checkCommitted(h)
	}
	for _, e := range s.producers {
		ck.checkRemembered(s, e, h)
	}
}

// committedMessages takes the messages of a user chunk into the ghost.
func (ck *checker) committedMessages(s *stream, v *segstore.View) {
	w := ck.w
	g := &s.ghost
	h := &v.Header
	if int(h.Start()) != len(g.uids) {
		w.violate("I4", "committed chunk %v begins at offset %d, %d are committed", h.Tail(), h.Start(), len(g.uids))
		return
	}
	for range h.Hole {
		g.uids = append(g.uids, noMessage)
	}
	if h.Has(chunk.FlagShared) {
		w.reach(markShared)
	}
	if h.Has(chunk.FlagPacked) && h.Entries > 1 {
		w.reach(markPackedShares)
	}
	if n := len(g.units); n == 0 || g.units[n-1].bytes >= segstore.SegmentBytesMin {
		g.units = append(g.units, unit{first: h.Start()})
	}
	g.units[len(g.units)-1].bytes += h.UserBytes()
	// Eviction looks at the chunk as a whole, so what is told apart here are the
	// references before it.
	evicted := map[string]bool{}
	ck.entries(v, func(uid uint64, _ []byte) {
		if uid < uint64(len(w.load.uids)) {
			if ref := w.load.uids[uid].reference; ref != "" {
				if _, seen := evicted[ref]; !seen {
					evicted[ref] = g.evicted(ref)
				}
			}
		}
	})
	ck.entries(v, func(uid uint64, _ []byte) {
		ck.committedRecord(s, uid, h, evicted)
	})
	if g.window > 0 && len(g.recency) > g.window {
		w.reach(markWindow)
	}
	g.noteRepeated(h.LSN)
}

// noteRepeated counts a sequence as recent if a chunk repeats it without a message. A leader does that for
// connected publishers (F1), so the cap evicts the others sooner.
func (g *ghost) noteRepeated(lsn chunk.LSN) {
	for ref, sequence := range g.tracking.Publishers() {
		if _, known := g.recency[ref]; known && sequence.LSN == lsn {
			g.recency[ref] = lsn
		}
	}
}

// evicted tells whether tracking may have forgotten a reference: as many as it
// keeps have published since. Those of the same chunk count as later.
func (g *ghost) evicted(ref string) bool {
	at, known := g.recency[ref]
	if g.window == 0 || !known {
		return false
	}
	later := 0
	for other, lsn := range g.recency {
		if other != ref && lsn >= at {
			later++
		}
	}
	return later >= g.window
}

func (ck *checker) committedRecord(s *stream, uid uint64, h *chunk.Header, evicted map[string]bool) {
	w := ck.w
	g := &s.ghost
	if uid >= uint64(len(w.load.uids)) || w.load.uids[uid].stream != s.index {
		w.violate("I11", "%s holds a message that nobody published there: %d", s, uid)
		return
	}
	u := &w.load.uids[uid]
	if u.refused {
		w.violate("I36", "%s holds message %d, whose batch leaves a gap or reuses sequences", s, uid)
	}
	// A reference that tracking had to forget may start again at any id.
	forgotten := evicted[u.reference]
	last := g.order[u.client]
	part := g.parts[u.client]
	follows := u.id > last && u.part == 0 || u.id == last && u.part == part+1
	if u.committed && !follows && !forgotten {
		w.violate("I13", "message %d (id %d of publisher %d) is committed twice in %s", uid, u.id, u.client, s)
		return
	}
	if u.sent > 1 {
		w.reach(markStoredAgain)
	}
	if u.part > 0 {
		w.reach(markSubBatch)
	}
	u.committed = true
	u.offset = chunk.Offset(len(g.uids))
	g.uids = append(g.uids, uid)
	if w.ages != nil {
		g.when = append(g.when, g.seen[h.Tail()])
	}
	if !follows && !forgotten {
		w.violate("I12", "id %d (%d) of publisher %d behind its id %d (%d) in %s", u.id, u.part, u.client, last, part, s)
	}
	g.order[u.client] = u.id
	g.parts[u.client] = u.part
	if u.reference != "" {
		if e := g.takenIn[u.reference]; e != 0 && e < h.Epoch {
			w.reach(markLaterLeader)
		}
		g.sequences[u.reference] = u.id
		g.recency[u.reference] = h.LSN
		g.takenIn[u.reference] = h.Epoch
	}
}
