package sim

import (
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// producer is an idempotent Kafka producer. It resends every batch that has no answer, and expects the offset
// at which the batch is stored (I36). Now and then it sends a batch that the leader must refuse.
type producer struct {
	w      *World
	id     int64
	epoch  int16
	stream *stream
	*producerEpoch

	conn    *connection
	sent    int   // how many batches conn has carried, or need not carry
	probing bool  // a batch that must be refused has no answer yet
	heardAt int64 // when conn was last idle, or answered
}

// producerEpoch is what a producer has sent under one publisher name.
type producerEpoch struct {
	name     string
	client   int // as in published
	batches  []recordBatch
	answered int // how many batches the producer knows to be stored
}

// recordBatch is a Kafka batch. Its records have consecutive sequences and uids.
type recordBatch struct {
	sequence, uid, count uint64
}

const (
	// inFlightMax is how many unanswered batches Kafka allows, and so how many a leader must remember.
	inFlightMax = 5
	// producersFrom numbers the epochs of producers above all visitors.
	producersFrom = 1 << 30
)

// begin starts anew at sequence 0, under another id or under the next epoch of the same one.
func (p *producer) begin(s *stream, keepsID bool) {
	wl := &p.w.load
	wl.producerEpochs++
	p.epoch++
	if !keepsID {
		p.id = int64(wl.producerEpochs)
		p.epoch = 0
	}
	p.stream = s
	p.producerEpoch = &producerEpoch{name: tracking.KafkaProducerName(p.id, p.epoch, s.name, 0), client: producersFrom + wl.producerEpochs}
	s.producers = append(s.producers, p.producerEpoch)
	p.conn = nil
}

func (p *producer) moves(from, to *stream) {
	if p.stream == from {
		p.begin(to, false)
	}
}

func (p *producer) String() string { return fmt.Sprintf("producer %d", p.id) }

func (p *producer) settled() bool { return p.answered == len(p.batches) }

func (e *producerEpoch) nextSequence() uint64 {
	if len(e.batches) == 0 {
		return 0
	}
	last := e.batches[len(e.batches)-1]
	return last.sequence + last.count
}

func (p *producer) act() {
	w := p.w
	idle := p.settled() && !p.probing
	if idle {
		p.heardAt = w.now
	}
	switch c := p.conn; {
	case c == nil:
		p.connect()
	case c.dead || !c.node.lives(c.life) || w.now > p.heardAt+requestTimeout:
		p.conn = nil
	case c.node == p.stream.shunned && !c.isDeposed:
		p.conn = nil
	case p.probing || w.calm:
	case w.chance(30): // the answers that are on their way get lost
		p.conn = nil
	case idle && w.chance(15):
		p.begin(p.stream, len(p.batches) > 0 && w.chance(500))
	case idle && w.chance(150):
		p.probe()
	default:
		for range w.between(1, 3) {
			if len(p.batches) < p.answered+inFlightMax {
				p.batches = append(p.batches, p.fresh(p.nextSequence(), p.drawCount()))
				w.stats.Published++
			}
		}
		p.sendRest()
	}
}

// connect sometimes prefers a deposed leader, to which the next batch looks like a gap.
func (p *producer) connect() {
	w := p.w
	n, r, _ := w.load.deposed(p.stream)
	isDeposed := n != nil && w.chance(300)
	if !isDeposed {
		n, r, _ = w.load.leading(p.stream)
	}
	if n == nil {
		return
	}
	right, err := r.Declare(p.name)
	if err != nil {
		return
	}
	if isDeposed {
		w.reach(markProducerAtDeposed)
	}
	w.log("client", "%s at %s", p, n.id)
	p.conn = &connection{node: n, life: n.life, replica: r, right: right, isDeposed: isDeposed}
	p.sent = p.answered
	p.probing = false
	p.heardAt = w.now
	p.sendRest()
}

// drawCount draws the records of a batch. A few large batches cross a leader's first limit for the records of a chunk.
func (p *producer) drawCount() uint64 {
	if p.w.chance(40) {
		return uint64(p.w.between(20, 40))
	}
	return uint64(p.w.between(1, 3))
}

// fresh makes a batch of records that were never sent.
func (p *producer) fresh(sequence, count uint64) recordBatch {
	w := p.w
	b := recordBatch{sequence: sequence, uid: uint64(len(w.load.uids)), count: count}
	for i := range count {
		w.load.uids = append(w.load.uids, published{stream: p.stream.index, client: p.client, id: sequence + 1 + i, length: w.rng.IntN(w.opts.bodyMax) / int(count)})
	}
	return b
}

func (p *producer) sendRest() {
	for ; p.sent < len(p.batches); p.sent++ {
		p.send(&batchSink{batch: p.batches[p.sent], index: p.sent})
	}
}

// probe sends new records under sequences that leave a gap, or that are used already. All other batches have
// their answers, so the verdict is certain.
func (p *producer) probe() {
	w := p.w
	sink := &batchSink{verdict: replication.ErrSequenceGap}
	if len(p.batches) == 0 && p.epoch == 0 { // with a batch of an earlier epoch, the leader knows the producer
		sink.verdict = replication.ErrProducerUnknown
	}
	if len(p.batches) == 0 || w.chance(300) {
		sink.batch = p.fresh(p.nextSequence()+uint64(w.between(1, 3)), 1)
	} else {
		// It differs from the earlier batch in its count, because a leader compares nothing else.
		earlier := p.batches[max(len(p.batches)-1-w.rng.IntN(inFlightMax+2), 0)]
		sink.verdict = replication.ErrSequenceReused
		sink.batch = p.fresh(earlier.sequence, earlier.count%4+1)
	}
	for i := range sink.batch.count {
		w.load.uids[sink.batch.uid+i].refused = true
	}
	p.probing = true
	p.send(sink)
}

// send publishes a batch, after the way to the node.
func (p *producer) send(sink *batchSink) {
	w := p.w
	c := p.conn
	sink.p = p
	sink.c = c
	sink.stream = p.stream
	sink.isResent = w.load.uids[sink.batch.uid].committed
	b := &replication.Batch{Publisher: c.right, Sink: sink, Idempotent: true}
	var records []packedtest.Record
	for i := range sink.batch.count {
		uid := sink.batch.uid + i
		w.load.uids[uid].sent++
		records = append(records, w.load.record(uid))
		b.IDs = append(b.IDs, w.load.uids[uid].id)
	}
	// Each attempt has its own form, as if the stream's setting changed all the time.
	fill(b, records, (sink.batch.uid+uint64(w.load.uids[sink.batch.uid].sent))%3)
	c.lastAt = max(w.now+w.between(100, 3*millisecond), c.lastAt+1)
	w.after(c.lastAt-w.now, func() {
		if c.node.lives(c.life) {
			w.log("produce", "%s sequence %d, %d records at %s", p, sink.batch.sequence, sink.batch.count, c.node.id)
			c.replica.Publish(b)
		}
	})
}

// fill gives a batch its records as simple entries in form 0, and otherwise as a packed entry.
func fill(b *replication.Batch, records []packedtest.Record, form uint64) {
	if form > 0 {
		b.Packed = true
		b.Data = packedtest.Entry([]chunk.Compression{chunk.CompressionNone, chunk.CompressionSnappy}[form-1], records...)
		b.Ends = []uint32{uint32(len(b.Data))}
		return
	}
	for _, r := range records {
		message := r.Value
		if r.Key != nil {
			message = messageOf(r)
		}
		b.Data = chunk.AppendSimple(b.Data, message)
		b.Ends = append(b.Ends, uint32(len(b.Data)))
	}
}

// batchSink hears what became of one attempt to send a batch.
type batchSink struct {
	p        *producer
	c        *connection
	stream   *stream
	batch    recordBatch
	index    int   // among the producer's batches
	verdict  error // with which the leader must refuse the batch, or nil
	isResent bool  // the batch was committed before this attempt
}

func (s *batchSink) Confirmed(b *replication.Batch) {
	p := s.p
	w := p.w
	if !s.c.node.lives(s.c.life) {
		return
	}
	w.checker.observeCommit(s.c.node, s.stream)
	w.stats.Confirmed++
	s.checkOffsets(b)
	if s.isResent {
		w.reach(markBatchResent)
		if s.stream.ghost.epochAtOffset(b.BaseOffset) < s.stream.ghost.epoch() {
			w.reach(markBatchResentLater)
		}
	}
	if !w.calm && w.chance(30) { // the answer gets lost, and the producer times out
		return
	}
	s.answer(func() {
		if s.index == p.answered {
			p.answered++
			p.heardAt = w.now
		}
	})
}

// checkOffsets checks that the records of a confirmed batch are where the answer says.
func (s *batchSink) checkOffsets(b *replication.Batch) {
	w := s.p.w
	for i := range s.batch.count {
		switch u := &w.load.uids[s.batch.uid+i]; {
		case s.verdict != nil:
			w.violate("I36", "%s is confirmed, but must fail: %v", s, s.verdict)
		case !u.committed:
			w.violate("I10", "%s is confirmed and not committed", s)
		case !b.Whole:
			w.violate("I36", "%s is confirmed without its offset %d", s, u.offset)
		case u.offset != b.BaseOffset+chunk.Offset(i):
			w.violate("I36", "%s is confirmed at offset %d, but its record %d is at %d", s, b.BaseOffset, i, u.offset)
		}
	}
}

// verdicts are the errors that can end a producer.
var verdicts = []error{replication.ErrSequenceGap, replication.ErrSequenceReused, replication.ErrProducerUnknown}

func (s *batchSink) Failed(b *replication.Batch, err error) {
	w := s.p.w
	if !s.c.node.lives(s.c.life) {
		return
	}
	w.log("failed", "%s: %v", s, err)
	switch isVerdict := slices.ContainsFunc(verdicts, func(v error) bool { return errors.Is(err, v) }); {
	case !isVerdict:
		s.answer(func() { s.c.dead = true })
	case !errors.Is(err, s.verdict) || !b.Unstored:
		w.violate("I36", "%s fails with %q, unstored %v; its due verdict is %v", s, err, b.Unstored, s.verdict)
	default:
		w.reach(markBatchRefused)
		s.answer(func() { s.p.probing = false })
	}
}

// answer lets the producer hear of a result, unless it has left the connection by then.
func (s *batchSink) answer(hear func()) {
	w := s.p.w
	s.c.answeredAt = max(w.now+w.between(100, 3*millisecond), s.c.answeredAt+1)
	w.after(s.c.answeredAt-w.now, func() {
		if s.p.conn == s.c {
			hear()
		}
	})
}

func (s *batchSink) String() string {
	return fmt.Sprintf("%s: the batch of %d from sequence %d at %s", s.p, s.batch.count, s.batch.sequence, s.c.node.id)
}

// checkRemembered checks that the committed chunks give the producer's last five batches (I17). The expectation
// comes from where the records are, and not from trailers or snapshots.
func (ck *checker) checkRemembered(s *stream, e *producerEpoch, h *chunk.Header) {
	w := ck.w
	stored := e.answered
	for stored < len(e.batches) && w.load.uids[e.batches[stored].uid].committed {
		stored++
	}
	var want tracking.Sequence
	for i, b := range e.batches[max(stored-inFlightMax, 0):stored] {
		want.Batches[i] = tracking.KafkaBatch{Base: w.load.uids[b.uid].offset, Count: uint32(b.count)}
		want.Last = b.sequence + b.count
	}
	if stored > 0 && h.Type == chunk.Snapshot {
		w.reach(markBatchesInSnapshot)
	}
	if got, _ := s.ghost.tracking.Sequence([]byte(e.name)); got.Last != want.Last || got.Batches != want.Batches {
		w.violate("I17", "after %s chunk %v of %s, %s has the batches %v up to sequence %d; stored are %v up to %d",
			h.Type, h.Tail(), s, e.name, got.Batches, got.Last, want.Batches, want.Last)
	}
}
