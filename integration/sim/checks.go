package sim

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/internal/packed"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire/amqp"
)

// checker compares what replicas and clients do with the ghosts, which know the truth.
type checker struct {
	w    *World
	body []byte // scratch for the expected body of a message
}

// data returns a chunk's data, from its file if the View has left it there.
func (ck *checker) data(v *segstore.View) []byte {
	file, position, length, ok := v.Section()
	if !ok {
		return v.Data
	}
	b := make([]byte, length)
	if _, err := file.ReadAt(b, position); err != nil {
		ck.w.violate("I26", "chunk %v can't be read: %v", v.Header.Tail(), err)
	}
	return b[chunk.ClientHeaderLength:]
}

// amqpSection begins a record that was converted from a packed entry. No uid is that high.
const amqpSection = "\x00\x53"

// entries gives the messages of a chunk.
func (ck *checker) entries(v *segstore.View, each func(uid uint64, body []byte)) {
	ck.messages(v, func(_ chunk.Offset, uid uint64, body []byte) { each(uid, body) })
}

// messages is entries with the offsets.
func (ck *checker) messages(v *segstore.View, each func(offset chunk.Offset, uid uint64, body []byte)) {
	content := chunk.ContentOf(&v.Header, v.Head, ck.data(v))
	if v.Header.Has(chunk.FlagPacked) {
		var err error
		if content, err = packed.Plain(nil, &content); err != nil {
			ck.w.violate("I26", "chunk %v: %v", v.Header.Tail(), err)
			return
		}
	}
	h := v.Header
	h.Entries = content.Entries
	it := h.EntriesIn(content.Data)
	var offset chunk.Offset
	message := func(body []byte) {
		if t := ck.w.tables; t != nil {
			uid, known := t.uids[string(body)]
			if !known {
				ck.w.violate("T2", "chunk %v has bytes at offset %d that nobody published", v.Header.Tail(), offset)
			}
			body = ck.w.load.bodyOf(nil, uid)
		}
		if bytes.HasPrefix(body, []byte(amqpSection)) {
			body, _ = amqp.Body(body)
		}
		if len(body) < 8 {
			ck.w.violate("I11", "chunk %v holds a message of %d bytes", v.Header.Tail(), len(body))
			return
		}
		each(offset, binary.BigEndian.Uint64(body), body)
		offset++
	}
	for it.Next() {
		e := it.Entry()
		offset = e.Offset
		if !e.SubBatch {
			message(e.Body)
		} else if err := chunk.Messages(e.Body, e.Records, message); err != nil {
			ck.w.violate("I11", "chunk %v: %v", v.Header.Tail(), err)
		}
	}
	if it.Err() != nil {
		ck.w.violate("I26", "chunk %v: %v", v.Header.Tail(), it.Err())
	}
}

// remembered returns what is known of a node's replica.
func (n *node) remembered(s *stream) *replicaGhost {
	g := n.known[s.inc]
	if g == nil {
		g = &replicaGhost{}
		n.known[s.inc] = g
	}
	return g
}

// checkOpened looks at a replica that has just been opened.
func (ck *checker) checkOpened(n *node, s *stream, r *replication.Replica) { ck.checkReplica(n, r) }

// checkReplica compares a replica with the ghost after each of its iterations.
func (ck *checker) checkReplica(n *node, r *replication.Replica) {
	w := ck.w
	log, p := r.Inspect()
	if p == nil || w.failure != nil {
		return
	}
	s := w.streamOf(r.Incarnation())
	g := n.remembered(s)
	if g.run != p {
		ck.checkRun(n, s, g, log, p)
	}
	ck.observeCommit(n, s)
	ck.checkRole(n, s, g, p)
	ck.checkChunks(n, s, g, log)
	g.durable = log.Durable().LSN
	if start := log.LogStart().LSN; start != g.start {
		if g.start != 0 {
			w.reach(markStartMoved)
			if w.ages != nil {
				w.ages.checkAge(n, s, log)
			}
		}
		g.start = start
	}
	if start := log.LogStart().LSN; start > s.ghost.commit+1 {
		w.violate("I23", "%s begins %s at %d, committed is %d", n.id, s, start, s.ghost.commit)
	}
	if w.previews != nil && w.failure == nil {
		w.previews.check(n, s, log.First())
	}
	if w.tables != nil && w.failure == nil {
		w.tables.checkChanged(n, s, g, log)
	}
	g.looked++
	if g.looked%4 == 0 {
		ck.checkIndex(n, s, r, log)
	}
	if g.looked%64 == 0 {
		w.checker.checkFold(n, s, log)
	}
}

// checkRun looks at what a new run has recovered.
func (ck *checker) checkRun(n *node, s *stream, g *replicaGhost, log *segstore.Log, p *protocol.Replica) {
	w := ck.w
	tail := log.Tail().LSN
	w.log("run", "%s s%d tail %v durable before %d promise %d non-voting %v", n.id, s.index, log.Tail(), g.durable, p.Promise(), p.NonVoting())
	if p.Promise() < g.promise {
		w.violate("I2", "%s has promised epoch %d of %s, and now knows of %d", n.id, g.promise, s, p.Promise())
	}
	nonVoting := p.NonVoting() && w.faults.corruptible == n
	if nonVoting && tail < g.durable {
		w.reach(markRotEnd)
	}
	if g.torn {
		w.reach(markTornRun)
	}
	if commit, _ := p.Commit(); commit > 0 {
		w.reach(markKnownCommit)
		ck.take(n, s, log, min(commit, g.lastCommit))
	}
	refills := tail < g.durable && w.tables.mayEmpty(s, log, g.heldCommitted(s))
	if refills {
		w.faults.refillBegan(n, s)
	}
	if tail < g.durable && !g.torn && !nonVoting && !refills {
		w.violate("I25", "%s had %d durable of %s, and now ends at %d", n.id, g.durable, s, tail)
	}
	if !nonVoting && !refills {
		ck.checkKept(n, s, g, tail, g.durable)
	}
	g.run = p
	g.commit = 0
	g.torn = false
	g.loses(s, tail)
	g.epochs = g.epochs[:0]
	ck.checkFold(n, s, log)
}

// checkKept checks that a replica loses no committed chunk that it held durably (I7).
func (ck *checker) checkKept(n *node, s *stream, g *replicaGhost, tail, held chunk.LSN) {
	for lsn := tail + 1; lsn <= min(held, s.ghost.commit, chunk.LSN(len(g.epochs))); lsn++ {
		if e := g.epochs[lsn-1]; e != 0 && e == s.ghost.at[lsn-1].tail.Epoch {
			ck.w.violate("I7", "%s loses the committed chunk %v of %s, it ends at %d", n.id, s.ghost.at[lsn-1].tail, s, tail)
			return
		}
	}
}

// checkRole looks at who leads, and what is known to be committed.
func (ck *checker) checkRole(n *node, s *stream, g *replicaGhost, p *protocol.Replica) {
	w := ck.w
	commit, _ := p.Commit()
	if commit < g.commit {
		w.violate("I8", "%s knew %d committed of %s, and now %d", n.id, g.commit, s, commit)
	}
	g.commit = commit
	if l, leads := p.Leading(); leads {
		switch was := s.ghost.leaders[l.Epoch()]; was {
		case p:
		case nil:
			s.ghost.leaders[l.Epoch()] = p
			w.log("lead", "%s s%d e%d tail %v", n.id, s.index, l.Epoch(), p.Tail())
			ck.markLead(n, s, g)
			g.shape = 0
		default:
			w.violate("I1", "%s leads epoch %d of %s, as another replica or run did", n.id, l.Epoch(), s)
		}
	}
	switch {
	case commit > s.ghost.commit:
		w.violate("I4", "%s knows %d committed of %s, %d is", n.id, commit, s, s.ghost.commit)
	case commit > 0 && commit >= p.Tail().LSN && epochAt(p, commit) != s.ghost.at[commit-1].tail.Epoch:
		w.violate("I4", "%s knows %d of epoch %d committed of %s, it is of epoch %d", n.id, commit, epochAt(p, commit), s, s.ghost.at[commit-1].tail.Epoch)
	}
}

func (ck *checker) markLead(n *node, s *stream, g *replicaGhost) {
	for _, other := range ck.w.nodes {
		if _, _, q := other.replica(s); other != n && q != nil && q.Role() == protocol.Leading {
			ck.w.reach(markTwoLeaders)
		}
		if _, log, q := other.replica(s); q != nil && q.Promise() == g.promise && !log.Cleaned().Consistent(log.Next()) {
			ck.w.reach(markInconsistentVotes)
		}
	}
	for i := len(g.epochs) - 1; i >= 0; i-- {
		if g.epochs[i] == 0 && chunk.LSN(i) >= g.start {
			ck.w.reach(markCompactedRangeLeads)
			break
		}
	}
}

// checkChunks looks at the chunks that are new in a replica's log, and at those
// that are gone from its end.
func (ck *checker) checkChunks(n *node, s *stream, g *replicaGhost, log *segstore.Log) {
	w := ck.w
	tail := log.Tail().LSN
	start := log.LogStart().LSN
	if seen := chunk.LSN(len(g.epochs)); tail < seen {
		w.stats.Truncations++
		w.log("truncate", "%s s%d %d to %d", n.id, s.index, seen, tail)
		w.reach(markTruncatedTail)
		if p := g.run; !p.NonVoting() || w.faults.corruptible != n {
			ck.checkKept(n, s, g, tail, g.durable)
		}
		g.loses(s, tail)
		g.epochs = g.epochs[:tail]
		ck.checkFold(n, s, log)
		if log.Tracking().Known() {
			w.reach(markFoldAfterTruncation)
		}
	}
	if seen := chunk.LSN(len(g.epochs)); start > seen+1 {
		if seen > 0 {
			w.stats.LogResets++
			w.reach(markLogReset)
		}
		g.epochs = append(g.epochs, make([]chunk.Epoch, start-1-seen)...)
	}
	if tail == chunk.LSN(len(g.epochs)) {
		return
	}
	reader := log.AttachLSN(chunk.LSN(len(g.epochs)) + 1)
	defer reader.Close()
	for {
		v, ok, err := reader.Next(tail)
		if err != nil && w.opts.diskEvery == 0 && !n.dead && w.faults.corruptible != n {
			w.violate("I26", "%s can't read %s from %d on: %v", n.id, s, reader.LSN(), err)
		}
		if !ok || err != nil {
			return
		}
		ck.checkChunk(n, s, g, &v.Header)
		ck.keepCopy(s, &v)
		v.Release()
		if w.failure != nil {
			return
		}
	}
}

// checkChunk checks that an epoch and LSN name one chunk (I3), and that committed chunks are
// the same everywhere (I4).
func (ck *checker) checkChunk(n *node, s *stream, g *replicaGhost, h *chunk.Header) {
	w := ck.w
	if missing := h.LSN - 1 - chunk.LSN(len(g.epochs)); missing > 0 {
		w.stats.CompactedRanges++
		w.reach(markCompactedRange)
		if h.LSN-1 > s.ghost.commit {
			w.violate("C5", "%s misses chunks of %s up to %d, committed is %d", n.id, s, h.LSN-1, s.ghost.commit)
		}
		g.epochs = append(g.epochs, make([]chunk.Epoch, missing)...)
	}
	g.epochs = append(g.epochs, h.Epoch)
	f := factsOf(h)
	if h.Has(chunk.FlagThinned) { // its data is that of one replica's cleaner
		f.dataCRC = s.ghost.written[f.tail].dataCRC
		f.bytes = s.ghost.written[f.tail].bytes
	}
	if first, ok := s.ghost.epochOf[h.LSN]; !ok {
		s.ghost.epochOf[h.LSN] = h.Epoch
	} else if first != h.Epoch {
		w.reach(markOtherChunk)
	}
	if was, ok := s.ghost.written[f.tail]; !ok {
		s.ghost.written[f.tail] = f
		if w.ages != nil {
			w.ages.checkStamp(n, s, h)
		}
	} else {
		w.reach(markSameChunk)
		if was != f {
			w.violate("I3", "%s holds %v of %s as %+v, elsewhere it is %+v", n.id, f.tail, s, f, was)
		}
	}
	if h.LSN <= s.ghost.commit && h.LSN <= g.commit && s.ghost.at[h.LSN-1] != f {
		w.violate("I4", "%s holds %v of %s in place of the committed %v", n.id, f.tail, s, s.ghost.at[h.LSN-1].tail)
	}
}

// checkMajority checks that committed chunks are durable on a majority of the voters.
func (ck *checker) checkMajority(n *node, s *stream, l *protocol.Leader, commit chunk.LSN) {
	w := ck.w
	c := l.Adopted()
	holds := 0
	for _, m := range c.Members {
		if !m.Learner && m.NonVoting {
			w.reach(markNonVotingCommit)
		}
		if (m.Counts() || c.Voters() == 1) && (ck.holds(m.Node, s, l.Epoch(), commit) || ck.rottedSince(m.Node, s, l, commit) ||
			ck.heldBeforeRemoval(m, s, l.Epoch(), commit)) {
			holds++
		}
	}
	if holds < c.Quorum() && !ck.justEmptied() {
		w.violate("I5", "%s commits %d of %s in epoch %d, durable on %d of %d voters", n.id, commit, s, l.Epoch(), holds, c.Voters())
	}
	// Every majority of the newest voters must include a node with the chunk (I28).
	newest, ok := w.raft.truth.Incarnation(s.inc)
	if !ok || ck.justEmptied() {
		return
	}
	n2 := newest.Configuration()
	if n2.Version != c.Version {
		w.reach(markOlderConfig)
	}
	holds = 0
	for _, m := range n2.Members {
		if !m.Learner && (ck.holds(m.Node, s, l.Epoch(), commit) || ck.rottedSince(m.Node, s, l, commit)) {
			holds++
		}
	}
	if n2.Voters()-holds >= n2.Quorum() {
		w.violate("I28", "%s commits %d of %s in epoch %d, durable on %d of the %d newest voters", n.id, commit, s, l.Epoch(), holds, n2.Voters())
	}
}

// justEmptied tells whether a disk was emptied and its copies may not have come
// again.
func (ck *checker) justEmptied() bool {
	return ck.w.now-ck.w.faults.wiped <= 2*second || slices.ContainsFunc(ck.w.nodes, func(n *node) bool { return n.meta.emptied })
}

// holds tells whether a node has a chunk durably, or had it when it gave its
// replica up.
func (ck *checker) holds(id protocol.NodeID, s *stream, e chunk.Epoch, at chunk.LSN) bool {
	n := ck.w.node(id)
	if _, log, p := n.replica(s); p != nil {
		return log.Durable().LSN >= at && epochAt(p, at) == e
	}
	return n.known[s.inc].holds(e, at) || !ck.w.meta.isMember(s, id) && n.given[s.inc].holds(e, at)
}

func (g *replicaGhost) holds(e chunk.Epoch, at chunk.LSN) bool {
	return g != nil && g.durable >= at && chunk.LSN(len(g.epochs)) >= at && g.epochs[at-1] == e
}

// heldBeforeRemoval tells whether a member held a chunk, was removed, and has been added anew. A
// leader whose disk hung meanwhile still counts the old ack. I28 shows that this is safe.
func (ck *checker) heldBeforeRemoval(m protocol.Member, s *stream, e chunk.Epoch, at chunk.LSN) bool {
	newest, ok := ck.w.raft.truth.Incarnation(s.inc)
	if !ok {
		return false
	}
	r, ok := newest.Replica(m.Node)
	return ok && !r.Voter && r.Registration != m.Registration && ck.w.node(m.Node).given[s.inc].holds(e, at)
}

// rottedSince reports whether bit rot destroyed a chunk after the node had synced and
// acknowledged it in the leader's current session. The commit is still sound. The node has
// made its replica non-voting, so the next leader needs a majority of the others, and one of them
// has the chunk. Acknowledgements from other sessions do not count.
func (ck *checker) rottedSince(id protocol.NodeID, s *stream, l *protocol.Leader, at chunk.LSN) bool {
	n := ck.w.node(id)
	_, _, p := n.replica(s)
	if ck.w.faults.corruptible != n || p == nil || !p.NonVoting() {
		return false
	}
	ack := &n.remembered(s).ack
	return slices.ContainsFunc(l.Peers(), func(peer protocol.Progress) bool {
		return peer.Node() == id && ack.Epoch == l.Epoch() && ack.Session == peer.Session() && ack.LSN >= at
	})
}

// checkIndex checks that a node's index has each name in the log of a leader (rule F14 in replication/PROTOCOL.md).
func (ck *checker) checkIndex(n *node, s *stream, r *replication.Replica, log *segstore.Log) {
	if r.ElectionState().Leads == 0 || !log.Tracking().Known() || log.Err() != nil {
		return
	}
	for name := range log.Tracking().Offsets() {
		if streams, _ := n.repl.StreamsWithOffset(name); !slices.Contains(streams, s.inc) {
			ck.w.violate("I17", "%s leads %s, which has an offset for %q, but its index lacks that", n.id, s, name)
			return
		}
	}
}

// checkFold checks that tracking in memory equals a replay of the log (I17, I18).
func (ck *checker) checkFold(n *node, s *stream, log *segstore.Log) {
	w := ck.w
	fold := tracking.New(s.settings.Log.Caps, log.LogStart().LSN)
	reader := log.AttachLSN(log.LogStart().LSN)
	defer reader.Close()
	tail := log.Tail().LSN
	for {
		v, ok, err := reader.Next(tail)
		if err != nil {
			return // told elsewhere
		}
		if !ok {
			break
		}
		err = fold.Apply(&v.Header, v.Header.TrailerOf(v.Head))
		v.Release()
		if err != nil {
			w.violate("I17", "%s: the log of %s does not fold: %v", n.id, s, err)
			return
		}
	}
	if !fold.Known() {
		return
	}
	w.reach(markFold)
	have := log.Tracking()
	if !have.Known() {
		w.violate("F9", "%s does not know the tracking of %s, though its log tells it", n.id, s)
		return
	}
	count := 0
	for ref, want := range fold.Offsets() {
		count++
		if got, ok := have.Offset([]byte(ref)); !ok || got.Offset != want.Offset || got.Epoch != want.Epoch || got.Version != want.Version || got.Metadata != want.Metadata {
			w.violate("I17", "%s: tracking of %s has %q at %+v, its log says %+v", n.id, s, ref, got, want)
		}
	}
	for range have.Offsets() {
		count--
	}
	for ref, want := range fold.Publishers() {
		count++
		if got, ok := have.Sequence([]byte(ref)); !ok || got != want {
			w.violate("I17", "%s: tracking of %s has %q at %+v, its log says %+v", n.id, s, ref, got, want)
		}
	}
	for range have.Publishers() {
		count--
	}
	if count != 0 {
		w.violate("I17", "%s: tracking of %s has other references than its log", n.id, s)
	}
}

// checkReport checks that a report comes with a promise (A2) and claims only durable chunks.
func (ck *checker) checkReport(n *node, s *stream, r *protocol.Report) {
	g := n.remembered(s)
	if r.Epoch < g.promise {
		ck.w.violate("I2", "%s reports for epoch %d of %s, and has promised %d", n.id, r.Epoch, s, g.promise)
	}
	g.promise = max(g.promise, r.Epoch)
	if kept, _ := n.store.Journal().State(s.inc); kept.Promise < r.Epoch {
		ck.w.violate("I2", "%s reports for epoch %d of %s without the promise in its journal", n.id, r.Epoch, s)
	}
	if _, log, _ := n.replica(s); log != nil && r.Tail.LSN > log.Durable().LSN {
		ck.w.violate("I5", "%s reports %v of %s, durable is %v", n.id, r.Tail, s, log.Durable())
	}
}

// checkSend looks at what a replica says.
func (ck *checker) checkSend(n *node, f *replication.Frame) {
	m := &f.Message
	s := ck.w.streamOf(f.Stream)
	ck.observeCommit(n, s)
	g := n.remembered(s)
	switch m.Kind {
	case protocol.MsgWelcome:
		g.promise = max(g.promise, m.Epoch)
	case protocol.MsgAck:
		if m.Epoch < g.promise {
			ck.w.violate("I2", "%s acks in epoch %d of %s, and has promised %d", n.id, m.Epoch, s, g.promise)
		}
		if _, log, _ := n.replica(s); log != nil && m.LSN > log.Durable().LSN {
			ck.w.violate("I5", "%s acks %d of %s, durable is %v", n.id, m.LSN, s, log.Durable())
		}
		// A fault may end this iteration before checkReplica sees it. The ack still counts, and the
		// next run must have those of its chunks that are committed by then (I7).
		g.ack = *m
		g.durable = max(g.durable, m.LSN)
	}
}

// checkDelivered checks that a consumer gets committed, intact messages, and misses none.
func (ck *checker) checkDelivered(c *consumer, n *node, r *replication.Replica, v *segstore.View) {
	w := ck.w
	g := &c.stream.ghost
	h := &v.Header
	log, _ := r.Inspect()
	if h.Start() > c.next && log != nil && log.First() < h.Start() && !(c.next == 0 && h.Start() == log.First()) {
		w.violate("I9", "%s gets offset %d from %s, it is at %d and the stream begins at %d", c, h.BaseOffset, n.id, c.next, log.First())
		return
	}
	if h.Has(chunk.FlagPacked) {
		w.violate("I9", "%s gets a packed entry from %s", c, n.id)
	}
	ck.messages(v, func(offset chunk.Offset, uid uint64, body []byte) {
		switch {
		case int(offset) >= len(g.uids):
			w.violate("I9", "%s gets offset %d from %s, %d are committed", c, offset, n.id, len(g.uids))
		case g.uids[offset] != uid:
			w.violate("I9", "%s gets message %d at offset %d from %s, committed is %d", c, uid, offset, n.id, g.uids[offset])
		case !ck.sameBody(body, uid):
			w.violate("I9", "%s gets message %d with other bytes from %s", c, uid, n.id)
		}
	})
	if _, p := r.Inspect(); p != nil && p.Role() == protocol.Following && h.Records > 0 {
		w.reach(markFollowerRead)
	}
	w.stats.Delivered += int(h.Records)
	c.next = h.Next()
}

func (ck *checker) sameBody(body []byte, uid uint64) bool {
	ck.body = ck.w.load.bodyOf(ck.body[:0], uid)
	return bytes.Equal(body, ck.body)
}

// checkSequence checks that an answer covers all that was committed before the query, and
// nothing uncommitted (F3, I14, I15).
func (ck *checker) checkSequence(p *publisher, before, sequence uint64, ok, forgotten bool) {
	if p.conn != nil {
		ck.observeCommit(p.conn.node, p.stream)
	}
	now := p.stream.ghost.sequences[p.reference]
	forgotten = forgotten || p.stream.ghost.evicted(p.reference)
	switch {
	case (!ok && before > 0 || ok && sequence < before) && !forgotten:
		ck.w.violate("I15", "%s is told %d, %v; %d was committed before it asked", p, sequence, ok, before)
	case ok && sequence > now:
		ck.w.violate("F3", "%s is told %d; committed is %d", p, sequence, now)
	}
}

// checkStored checks that a queried offset was really stored. It must not be older than the
// one committed before the query, or than the last one stored under this leader.
func (ck *checker) checkStored(c *consumer, sameLeader bool, offset chunk.Offset, ok bool, least int, known bool, most int) {
	index := int(offset & (1<<storeBits - 1))
	switch {
	case !ok && known:
		ck.w.violate("I16", "%s is told of no offset; %d was committed", c, least)
	case !ok:
	case index >= len(c.stores) || c.stores[index] != offset:
		ck.w.violate("I16", "%s is told %d, which it never stored", c, offset)
	case known && index < least:
		ck.w.violate("I16", "%s is told its store %d; store %d was committed", c, index, least)
	case sameLeader && index < most-1:
		ck.w.violate("I16", "%s is told its store %d; it has stored %d with the same leader", c, index, most-1)
	}
}

// holdsAll tells whether a node holds durably all that is committed.
func (ck *checker) holdsAll(n *node, s *stream) bool {
	_, log, p := n.replica(s)
	c := s.ghost.commit
	return p != nil && !p.NonVoting() && log.Durable().LSN >= c && (c == 0 || epochAt(p, c) == s.ghost.at[c-1].tail.Epoch)
}
