package whole

import (
	"context"
	"errors"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// rememberedBatches is how many of a producer's last batches keep their offsets.
const rememberedBatches = 5

// resendingProducer is a rover that sends its last batches again, as if their answers had been lost, and also sends
// other records under their sequences. A library does the first only if a fault meets a batch in flight.
type resendingProducer struct {
	app       *kafkaApp
	id        int
	partition topicPartition
	next      sequence
	stored    []*numberedBatch // the last rememberedBatches, oldest first
	inFlight  *numberedBatch   // or nil
}

// startResendingProducers starts one for each of the first partitions. The first one soon stops writing, so that only
// snapshots and checkpoints have its batches.
func (k *kafkaApp) startResendingProducers() {
	for number := range int32(firstPartitions) {
		p := &resendingProducer{app: k, partition: kafkaPartition(number)}
		p.startOver()
		k.startRover("a resending producer", p, number == 0)
	}
	if k.packs && k.route == nil {
		k.startHeavyProducer()
	}
}

func (p *resendingProducer) startOver() {
	if p.inFlight != nil {
		p.app.ledger.giveUpBatch(p.inFlight, mayBeStored)
	}
	p.app.ledger.warn(p.id) // it knows of the disaster
	*p = resendingProducer{app: p.app, id: p.app.ledger.addProducer(), partition: p.partition, next: sequence{producer: rand.Int64()}}
}

func (p *resendingProducer) send(ctx context.Context, node kmsg.Requestor, b *numberedBatch) (_ produced, judged bool) {
	return p.app.produceOnce(ctx, node, p.partition, b.request(p.partition))
}

// produceOnce returns false if the answer is missing, or blames the node.
func (k *kafkaApp) produceOnce(ctx context.Context, node kmsg.Requestor, to topicPartition, q *kmsg.ProduceRequest) (_ produced, judged bool) {
	a, err := q.RequestWith(ctx, node)
	if err != nil {
		return produced{}, false
	}
	all, err := readProduced(q, a)
	if err != nil {
		k.fail("K10: %v", err)
		return produced{}, false
	}
	got := all[to]
	isStandby := k.route != nil && errors.Is(got.err, kerr.TopicAuthorizationFailed)
	return got, !isTemporary(got.err) && !errors.Is(got.err, kerr.UnknownTopicOrPartition) && !isStandby
}

// change writes a new batch. Now and then it leaves before the answer, and a later visit sends the batch again.
func (p *resendingProducer) change(ctx context.Context, node kmsg.Requestor) bool {
	p.inFlight = p.app.ledger.addBatch(p.id, p.next, 1+rand.IntN(3))
	p.next = p.next.plus(len(p.inFlight.numbers))
	if rand.IntN(4) == 0 {
		_, _ = p.send(ctx, node, p.inFlight)
		p.app.events.add("lost answers", 1)
		return false
	}
	return p.finish(ctx, node)
}

// finish sends the batch that has no answer yet.
func (p *resendingProducer) finish(ctx context.Context, node kmsg.Requestor) bool {
	b := p.inFlight
	got, judged := p.send(ctx, node, b)
	if !judged {
		return false
	}
	if got.err != nil {
		p.app.fail("%s: the next batch of producer %d gets %v", p.app.ruleOrK8("K1"), p.id, got)
		return false
	}
	b.base = got.base
	p.app.ledger.acknowledgeBatch(b, p.partition)
	p.inFlight = nil
	p.stored = append(p.stored, b)
	p.stored = p.stored[max(len(p.stored)-rememberedBatches, 0):]
	return true
}

func (p *resendingProducer) check(ctx context.Context, node kmsg.Requestor) bool {
	if p.inFlight != nil && !p.finish(ctx, node) {
		return false
	}
	if len(p.stored) == 0 {
		return true
	}
	b := p.stored[rand.IntN(len(p.stored))]
	if rand.IntN(2) == 0 && !p.reuseSequences(ctx, node, b) {
		return false
	}
	got, judged := p.send(ctx, node, b)
	if !judged {
		return false
	}
	if got != (produced{base: b.base}) {
		p.app.fail("%s: producer %d resends its batch at %v, and gets %v", p.app.ruleOrK8("K1"), p.id, p.partition.at(b.base), got)
	}
	p.app.events.add("resent batches", 1)
	return true
}

// reuseSequences sends other records, which begin where a stored batch does and differ in number.
func (p *resendingProducer) reuseSequences(ctx context.Context, node kmsg.Requestor, stored *numberedBatch) bool {
	b := p.app.ledger.addBatch(p.id, stored.at, len(stored.numbers)%3+1)
	p.app.ledger.giveUpBatch(b, neverStored)
	got, judged := p.send(ctx, node, b)
	if judged && !errors.Is(got.err, kerr.OutOfOrderSequenceNumber) {
		p.app.fail("%s: producer %d sends new records under the sequences of its batch at %v, and gets %v", p.app.ruleOrK8("K1"), p.id, p.partition.at(stored.base), got)
	}
	p.app.events.add("reused sequences at any node", 1)
	return judged
}
