package whole

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// impatientProducer is idempotent, and does what franz-go would not: it gives batches up while later ones are in flight,
// as Java and librdkafka do at their timeouts, and it uses sequences again. It checks K1 and K10 during all faults.
type impatientProducer struct {
	app       *kafkaApp
	id        int
	partition topicPartition
	conn      *kafkaConn // or nil
	next      sequence
	inFlight  []*impatientBatch // oldest first
}

type impatientBatch struct {
	*numberedBatch
	attempts int // that are left
}

const inFlightMax = 5

func (k *kafkaApp) startImpatientProducer(partition topicPartition) {
	p := &impatientProducer{app: k, id: k.ledger.addProducer(), partition: partition, next: sequence{producer: rand.Int64()}}
	k.impatient = append(k.impatient, p.id)
	bursts := k.joinBursts()
	go func() {
		for {
			select {
			case pace := <-bursts:
				for range kafkaBurstRounds / 2 {
					p.sendRound(pace)
				}
			case <-time.After(rand.N(2 * k.idlePace())):
				p.sendRound(0)
			}
		}
	}()
}

func (p *impatientProducer) newBatch(at sequence, count int) *impatientBatch {
	return &impatientBatch{numberedBatch: p.app.ledger.addBatch(p.id, at, count), attempts: 1 + rand.IntN(4)}
}

func (p *impatientProducer) request(b *impatientBatch) *kmsg.ProduceRequest {
	q := b.request(p.partition)
	q.TimeoutMillis = 1000 // a cut lasts longer
	return drawVersion(q)
}

// sendRound sends the batches that have failed and some new ones, and then waits for their answers.
func (p *impatientProducer) sendRound(pace time.Duration) {
	for range rand.IntN(inFlightMax - len(p.inFlight) + 1) {
		if !p.app.paused.Load() {
			b := p.newBatch(p.next, 1+rand.IntN(3))
			p.next = p.next.plus(len(b.numbers))
			p.inFlight = append(p.inFlight, b)
		}
	}
	if len(p.inFlight) == 0 {
		return
	}
	if p.conn == nil {
		p.conn = p.app.dialAnyNode()
	}
	batches := p.inFlight
	if rand.IntN(24) == 0 { // it has timed out before it was sent
		p.giveUp(batches[0], mayBeStored)
		batches = batches[1:]
	}
	for _, b := range batches {
		_ = p.conn.send(p.request(b)) // its answer fails too
		time.Sleep(pace / 2)
	}
	if rand.IntN(24) == 0 {
		p.disconnect()
	}
	p.inFlight = nil
	p.collect(batches)
}

// collect keeps the batches that are to be sent again.
func (p *impatientProducer) collect(batches []*impatientBatch) {
	var newest *impatientBatch // if it was told its offset
	hasGap := false
	for _, b := range batches {
		got, answered := p.receive()
		b.attempts--
		newest = nil
		switch {
		case answered && isAcknowledged(got.err):
			p.acknowledge(b, got)
			if got.err == nil {
				newest = b
			}
		case errors.Is(got.err, kerr.OutOfOrderSequenceNumber), errors.Is(got.err, kerr.UnknownProducerID):
			hasGap = true
			p.giveUp(b, mayBeStored)
		case answered && !kerr.IsRetriable(got.err):
			p.app.fail("K5: producer %d gets %v", p.id, got.err)
		case b.attempts == 0:
			p.giveUp(b, mayBeStored)
		default:
			p.inFlight = append(p.inFlight, b)
		}
	}
	if hasGap {
		p.app.events.add("gaps after given-up batches", 1)
		p.raiseEpoch()
	} else if newest != nil && len(p.inFlight) == 0 && rand.IntN(8) == 0 && !p.app.paused.Load() {
		p.reuseSequences(newest)
	}
}

func (p *impatientProducer) receive() (_ produced, answered bool) {
	if p.conn == nil {
		return produced{}, false
	}
	q := p.conn.pending[0].Request.(*kmsg.ProduceRequest)
	a, err := p.conn.receive()
	if errors.Is(err, errBadAnswer) {
		p.app.fail("K10: for Produce, %v", err)
	}
	if err != nil {
		p.disconnect()
		return produced{}, false
	}
	all, err := readProduced(q, a.(*kmsg.ProduceResponse))
	if err != nil {
		p.app.fail("K10: %v", err)
	}
	return all[p.partition], err == nil
}

func (p *impatientProducer) disconnect() {
	_ = p.conn.Close() // it may have failed already
	p.conn = nil
}

func (p *impatientProducer) acknowledge(b *impatientBatch, got produced) {
	b.base = got.base
	p.app.ledger.acknowledgeBatch(b.numberedBatch, p.partition)
}

func (p *impatientProducer) giveUp(b *impatientBatch, fate recordFate) {
	p.app.ledger.giveUpBatch(b.numberedBatch, fate)
	p.app.events.add("given-up batches", 1)
}

// raiseEpoch gives up all that is in flight, because the new epoch would store it a second time.
func (p *impatientProducer) raiseEpoch() {
	for _, b := range p.inFlight {
		p.giveUp(b, mayBeStored)
	}
	p.inFlight = nil
	p.next = p.next.nextEpoch()
}

// reuseSequences sends new records under the sequences of a batch that this node has just confirmed.
func (p *impatientProducer) reuseSequences(confirmed *impatientBatch) {
	b := p.newBatch(confirmed.at, len(confirmed.numbers)%3+1)
	_ = p.conn.send(p.request(b)) // its answer fails too
	got, answered := p.receive()
	if answered && isAcknowledged(got.err) {
		p.app.fail("K10: producer %d sends new records under the sequences of its last batch, and gets %+v", p.id, got)
	}
	p.app.events.add("batches with reused sequences", 1)
	p.giveUp(b, neverStored)
	p.raiseEpoch()
}
