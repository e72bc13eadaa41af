package sim

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// workload is the publishers and consumers, and all that they have sent.
type workload struct {
	w        *World
	clients  []client
	uids     []published // indexed by uid
	visitors int         // how many have come
	body     []byte      // scratch
	// producerEpochs counts the epochs of all Kafka producers.
	producerEpochs int
	// restsUntil is when publishers send new messages again.
	restsUntil int64
}

// client is somebody who uses a stream.
type client interface {
	act()
	// settled tells whether everything it asked for has a result (L2).
	settled() bool
	// moves switches the client from a deleted stream to its successor.
	moves(from, to *stream)
	String() string
}

func (wl *workload) startClients() {
	w := wl.w
	for i := range w.opts.publishers {
		p := &publisher{w: w, index: i, stream: w.anyStream(), nextID: 1}
		if w.chance(700) {
			p.reference = fmt.Sprint("p", i)
		}
		wl.clients = append(wl.clients, p)
	}
	for i := range w.opts.consumers {
		wl.clients = append(wl.clients, &consumer{w: w, index: i, stream: w.anyStream(), reference: fmt.Sprint("c", i)})
	}
	if w.opts.bookmarks {
		wl.addBookmarks()
	}
	if w.opts.kafka {
		wl.addKafkaClients()
	}
	for i := 0; w.opts.extended && i < len(w.streams); i++ {
		wl.clients = append(wl.clients, &copier{w: w, stream: w.streams[i]})
	}
	if w.tables != nil {
		p := &producer{w: w}
		p.begin(w.streams[0], false)
		wl.clients = append(wl.clients, p, &tableReader{w: w, stream: w.streams[0]})
	}
	for _, c := range wl.clients {
		wl.loop(c)
	}
}

// loop lets a client act again and again.
func (wl *workload) loop(c client) {
	wl.w.after(wl.w.opts.pace*wl.w.between(millisecond, 40*millisecond), func() {
		c.act()
		wl.loop(c)
	})
}

// leaderOf is where a client looks for a stream's leader: what some node's view
// of the metadata says.
func (wl *workload) leaderOf(s *stream) *node {
	view := wl.w.anyNode().view
	if view == nil {
		return nil
	}
	c, ok := view.Incarnation(s.inc)
	if !ok || !c.Led() || wl.w.node(c.Leader.Node) == s.shunned {
		return nil
	}
	return wl.w.node(c.Leader.Node)
}

// publisher publishes under increasing ids. With a reference it sends again what
// it does not know to be stored.
type publisher struct {
	w         *World
	index     int
	stream    *stream
	reference string
	nextID    uint64

	conn    *connection
	pending []message // sent and not confirmed, ascending
	asking  bool
	last    bool // the one message that it sends in the calm phase is sent
}

// message is what one publishing id stands for: one record, or the records of a
// sub-batch under consecutive uids.
type message struct {
	id      uint64
	uid     uint64
	records int
}

// connection is a publisher's session at one life of a node.
type connection struct {
	node       *node
	life       int
	replica    *replication.Replica
	right      *replication.Publisher
	lastAt     int64 // when the last request arrives
	answeredAt int64 // when the last answer to a Kafka producer arrives
	dead       bool
	isDeposed  bool // a Kafka producer has chosen a deposed leader on purpose
	displaced  bool // another session of the reference was declared at the same leader
}

func (p *publisher) moves(from, to *stream) {
	if p.stream == from {
		p.stream = to
		p.asking = false
		p.last = false
		p.conn = nil
		p.pending = nil
	}
}

func (p *publisher) String() string { return fmt.Sprintf("publisher %d %q", p.index, p.reference) }

func (p *publisher) settled() bool { return len(p.pending) == 0 && p.last }

func (p *publisher) act() {
	w := p.w
	switch c := p.conn; {
	case p.asking:
	case c == nil:
		p.connect()
	case c.dead || !c.node.lives(c.life) || c.node == p.stream.shunned:
		p.hangUp()
	case !w.calm && w.chance(20):
		w.log("client", "%s leaves", p)
		c.right.Close()
		p.hangUp()
	case w.calm && len(p.pending) == 0 && !p.last:
		p.last = true
		p.send([]message{p.fresh()})
	case p.reference != "" && !w.calm && w.chance(15):
		p.takeOver()
	case len(p.pending) < 30 && !w.calm && w.now >= w.load.restsUntil:
		var fresh []message
		for range 1 + w.rng.IntN(4) {
			fresh = append(fresh, p.fresh())
		}
		p.send(fresh)
	}
}

// takeOver declares the reference in a second session while the first still sends
// (F4).
func (p *publisher) takeOver() {
	old := p.conn
	rest := slices.Clone(p.pending)
	p.connect()
	if p.conn == old || p.conn.replica != old.replica || p.conn.life != old.life {
		return
	}
	old.displaced = true
	p.w.log("client", "%s takes over", p)
	if len(rest) > 0 {
		p.sendBy(old, rest)
	}
}

// hangUp drops the connection. Without a reference, the outcome of unconfirmed messages
// stays unknown.
func (p *publisher) hangUp() {
	p.conn = nil
	if p.reference == "" {
		p.pending = nil
	}
}

func (p *publisher) connect() {
	w := p.w
	n := w.load.leaderOf(p.stream)
	if n == nil || !n.up || n.dead {
		return
	}
	r, ok := n.repl.Replica(p.stream.inc)
	if !ok {
		return
	}
	right, err := r.Declare(p.reference)
	if err != nil {
		return
	}
	w.log("client", "%s at %s", p, n.id)
	c := &connection{node: n, life: n.life, replica: r, right: right}
	p.conn = c
	if p.reference == "" {
		return
	}
	if len(p.pending) > 0 {
		w.reach(markSentAgain)
	}
	if len(p.pending) > 0 && w.chance(500) {
		p.askSequence(c)
		return
	}
	p.resend()
}

func (p *publisher) resend() {
	for rest := p.pending; len(rest) > 0; {
		k := min(len(rest), 1+p.w.rng.IntN(8))
		p.send(slices.Clone(rest[:k])) // pending changes before they are back
		rest = rest[k:]
	}
}

// askSequence learns what is stored, and counts that as confirmed (F3).
func (p *publisher) askSequence(c *connection) {
	w := p.w
	p.asking = true
	w.stats.Queries++
	s := p.stream
	g := &p.stream.ghost
	before := g.sequences[p.reference]
	forgotten := g.evicted(p.reference)
	if _, _, q := c.node.replica(s); q != nil && g.takenIn[p.reference] > 0 && q.Promise() > g.takenIn[p.reference] {
		w.reach(markSequenceLater)
	}
	done := false
	w.after(2*second, func() { // the client times out
		if !done && p.stream == s {
			done = true
			p.asking = false
			p.hangUp()
		}
	})
	c.replica.Sequence(p.reference, func(sequence uint64, ok bool, err error) {
		if !c.node.lives(c.life) || done || p.stream != s {
			return
		}
		done = true
		if err == nil {
			w.log("sequence", "%s %d %v", p, sequence, ok)
			w.checker.checkSequence(p, before, sequence, ok, forgotten)
		}
		w.after(w.between(100, 2*millisecond), func() {
			if p.stream != s {
				return
			}
			p.asking = false
			if err != nil {
				p.hangUp()
				return
			}
			for len(p.pending) > 0 && p.pending[0].id <= sequence {
				p.pending = p.pending[1:]
			}
			if p.conn == c {
				p.resend()
			}
		})
	})
}

// fresh makes a message that was never sent.
func (p *publisher) fresh() message {
	w := p.w
	m := message{id: p.nextID, uid: uint64(len(w.load.uids)), records: 1}
	if w.opts.batchMax > 0 && w.chance(200) {
		m.records = 1 + w.rng.IntN(w.opts.batchMax)
	}
	p.nextID++
	if w.chance(50) {
		p.nextID += uint64(w.rng.IntN(5)) // ids may have gaps
	}
	for part := range m.records {
		w.load.uids = append(w.load.uids, published{
			stream: p.stream.index, client: p.index, id: m.id, part: part, reference: p.reference, length: w.rng.IntN(w.opts.bodyMax),
		})
	}
	p.pending = append(p.pending, m)
	w.stats.Published++
	return m
}

// bodyOf is the body of a message: its uid, then bytes that follow from it.
func (wl *workload) bodyOf(dst []byte, uid uint64) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uid)
	x := uid*0x9E3779B97F4A7C15 + 1
	for n := wl.uids[uid].length; n > 0; n -= 8 {
		x ^= x << 13
		x ^= x >> 7
		x ^= x << 17
		dst = binary.BigEndian.AppendUint64(dst, x)
	}
	return dst
}

// message returns the bytes of a simple entry. They are valid until the next call.
func (wl *workload) message(uid uint64) []byte {
	if wl.w.tables != nil {
		return messageOf(wl.record(uid))
	}
	wl.body = wl.bodyOf(wl.body[:0], uid)
	return wl.body
}

// record returns a message as a Kafka producer sends it.
func (wl *workload) record(uid uint64) packedtest.Record {
	if wl.w.tables != nil {
		return wl.w.tables.record(uid)
	}
	return packedtest.Record{Value: wl.bodyOf(nil, uid)}
}

// sink hears what became of one batch.
type sink struct {
	p        *publisher
	c        *connection
	messages []message
	stream   *stream
	late     bool // the session was displaced before this came to the node
	known    int  // messages that were committed before they were sent
}

// send publishes messages in one batch, after the way to the node.
func (p *publisher) send(messages []message) { p.sendBy(p.conn, messages) }

func (p *publisher) sendBy(c *connection, messages []message) {
	w := p.w
	to := &sink{p: p, c: c, messages: messages, stream: p.stream}
	b := &replication.Batch{Publisher: c.right, Sink: to}
	var pack []byte
	for _, m := range messages {
		b.IDs = append(b.IDs, m.id)
		pack = pack[:0]
		for part := range m.records {
			w.load.uids[m.uid+uint64(part)].sent++
			pack = chunk.AppendSimple(pack, w.load.message(m.uid+uint64(part)))
		}
		if m.records == 1 {
			b.Data = append(b.Data, pack...)
		} else {
			b.Data = chunk.AppendSubBatch(b.Data, 0, uint16(m.records), uint32(len(pack)), pack)
		}
		b.Ends = append(b.Ends, uint32(len(b.Data)))
		b.Records = append(b.Records, uint32(m.records))
		if w.load.uids[m.uid].committed {
			to.known++
		}
	}
	at := max(w.now+w.between(100, 3*millisecond), c.lastAt+1)
	c.lastAt = at
	w.after(at-w.now, func() {
		if c.node.lives(c.life) {
			to.late = c.displaced
			w.log("publish", "%s ids %d to %d at %s", p, b.IDs[0], b.IDs[len(b.IDs)-1], c.node.id)
			c.replica.Publish(b)
		}
	})
}

func (s *sink) Confirmed(*replication.Batch) {
	w := s.p.w
	if !s.c.node.lives(s.c.life) {
		return
	}
	if s.late {
		w.violate("F4", "%s: id %d confirmed to a session that was displaced before it came", s.p, s.messages[0].id)
	}
	w.coverage[markDuplicate] += s.known
	for _, m := range s.messages {
		w.stats.Confirmed++
		if !w.load.uids[m.uid].committed {
			// The commit may be known to the leader before the observer looked.
			w.checker.observeCommit(s.c.node, s.stream)
		}
		if !w.load.uids[m.uid].committed {
			w.violate("I10", "%s: id %d confirmed by %s and not committed", s.p, m.id, s.c.node.id)
		}
	}
	w.after(w.between(100, 3*millisecond), func() {
		kept := s.p.pending[:0]
		for _, m := range s.p.pending {
			confirmed := false
			for _, x := range s.messages {
				confirmed = confirmed || x == m
			}
			if !confirmed {
				kept = append(kept, m)
			}
		}
		s.p.pending = kept
	})
}

func (s *sink) Failed(_ *replication.Batch, err error) {
	w := s.p.w
	if !s.c.node.lives(s.c.life) {
		return
	}
	if s.late {
		w.reach(markDisplaced)
	}
	if errors.Is(err, replication.ErrBacklog) {
		w.reach(markBacklog)
	}
	w.log("failed", "%s ids %d to %d: %v", s.p, s.messages[0].id, s.messages[len(s.messages)-1].id, err)
	late := 3 * millisecond
	if errors.Is(err, replication.ErrBacklog) && w.chance(500) {
		late = second // some clients look up late, and have sent more by then
	}
	w.after(w.between(100, late), func() {
		s.c.dead = true
		if s.p.reference == "" && s.p.conn == s.c {
			s.p.hangUp()
		}
	})
}

// consumer reads a stream from any replica and stores its offset.
type consumer struct {
	w         *World
	index     int
	stream    *stream
	reference string
	next      chunk.Offset
	stores    []chunk.Offset // every value ever stored, unique; its index is in its low bits
	last      leaderEpoch    // of the last store
	asking    bool
}

// leaderEpoch identifies an epoch that a node leads, between two of its restarts.
type leaderEpoch struct {
	node  *node
	life  int
	epoch chunk.Epoch
}

func (c *consumer) moves(from, to *stream) {
	if c.stream == from {
		c.stream = to
		c.next = 0
		c.stores = nil
		c.last = leaderEpoch{}
		c.asking = false
	}
}

func (c *consumer) String() string { return fmt.Sprintf("consumer %d", c.index) }

func (c *consumer) settled() bool { return !c.asking }

func (c *consumer) act() {
	switch c.w.rng.IntN(4) {
	case 0, 1:
		c.read()
	case 2:
		c.store()
	default:
		c.query()
	}
}

// read reads on at any replica.
func (c *consumer) read() {
	w := c.w
	s := c.stream
	n := w.anyNode()
	if !n.up || n.dead {
		return
	}
	r, ok := n.repl.Replica(s.inc)
	if !ok {
		return
	}
	spec := segstore.Spec{Kind: segstore.AtOffset, Offset: c.next}
	if w.chance(50) {
		spec = segstore.Spec{Kind: segstore.First}
		c.next = 0
	}
	reader, err := r.Attach(spec)
	if err != nil {
		return
	}
	defer reader.Close()
	for range 20 {
		commit, _ := r.Committed()
		view, ok, err := reader.Next(commit)
		if err != nil {
			if w.opts.diskEvery == 0 && !n.dead && w.faults.corruptible != n {
				w.violate("I26", "%s reads at %s: %v", c, n.id, err)
			}
			return
		}
		if !ok {
			return
		}
		w.checker.checkDelivered(c, n, r, &view)
		view.Release()
		if w.failure != nil {
			return
		}
	}
}

// leading returns a stream's leader, if a client finds it.
func (wl *workload) leading(s *stream) (*node, *replication.Replica, chunk.Epoch) {
	n := wl.leaderOf(s)
	if n == nil || !n.up || n.dead {
		return nil, nil, 0
	}
	r, ok := n.repl.Replica(s.inc)
	if !ok {
		return nil, nil, 0
	}
	_, p := r.Inspect()
	if p == nil {
		return nil, nil, 0
	}
	l, leads := p.Leading()
	if !leads {
		return nil, nil, 0
	}
	return n, r, l.Epoch()
}

// storeBits is how many bits of a stored value hold a serial number that identifies it.
const storeBits = 20

func (c *consumer) store() {
	w := c.w
	n, r, e := w.load.leading(c.stream)
	if n == nil || w.calm || w.opts.capsNames() { // I16 does not hold for a name that the cap may evict
		return
	}
	base := c.next
	if w.chance(100) {
		base /= 2 // back
	}
	value := base<<storeBits | chunk.Offset(len(c.stores))
	if err := r.StoreOffset(c.reference, value); err != nil {
		return
	}
	w.stats.Stores++
	c.stores = append(c.stores, value)
	c.last = leaderEpoch{n, n.life, e}
}

func (c *consumer) query() {
	w := c.w
	n, r, e := w.load.leading(c.stream)
	if n == nil || c.asking {
		return
	}
	ref := c.reference
	g := &c.stream.ghost
	least, known := g.stored(ref)
	// A leader that was superseded and does not know may answer what was once
	// true: such queries ask no majority (F3).
	known = known && e >= g.epoch()
	most := len(c.stores)
	now := leaderEpoch{n, n.life, e}
	sameLeader := c.last == now // as of now: a store may follow before the answer comes
	if c.last.epoch > 0 && c.last.epoch < e {
		w.reach(markOffsetLater)
	}
	s := c.stream
	c.asking = true
	done := false
	w.after(2*second, func() {
		if !done && c.stream == s {
			done = true
			c.asking = false
		}
	})
	w.stats.Queries++
	r.BeginQueryOffset(ref, func(offset chunk.Offset, ok bool, err error) {
		if done || c.stream != s {
			return
		}
		done = true
		c.asking = false
		if !n.lives(now.life) || err != nil {
			if errors.Is(err, replication.ErrTrackingUnknown) {
				w.violate("A6", "the leader %s of %s does not know its tracking", n.id, c.stream)
			}
			return
		}
		w.log("query", "%s at %s e%d: %d.%d %v", c, n.id, e, offset>>storeBits, offset&(1<<storeBits-1), ok)
		w.checker.checkStored(c, sameLeader, offset, ok, least, known, most)
	})
}

// visitsOf numbers visitors above all publishers.
const visitsOf = 1000

// visit has somebody publish one message under a reference that never comes
// again, so that tracking must forget some (I15).
func (wl *workload) visit() {
	wl.visitors++
	p := &publisher{
		w: wl.w, index: visitsOf + wl.visitors, stream: wl.w.anyStream(), reference: fmt.Sprint("v", wl.visitors), nextID: 1, last: true,
	}
	p.connect()
	if p.conn != nil {
		p.send([]message{p.fresh()})
	}
}
