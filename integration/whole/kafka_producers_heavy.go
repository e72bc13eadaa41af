package whole

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	heavyTopic = "heavy"
	// heavyBatchesMax bounds a seed's CPU time, because each such batch has megabytes.
	heavyBatchesMax = 12
)

// heavyProducer is a rover whose batches the port must compress again, some of them in pieces. It has a topic to itself,
// so each batch must get the next offsets, however few of its pieces a new leader has. A resend must get them again.
type heavyProducer struct {
	app      *kafkaApp
	created  bool
	heavy    int
	next     sequence
	end      int64          // of the partition, or -1 if a disaster has made it unknown
	stored   []*sampleBatch // the last rememberedBatches, oldest first
	inFlight *sampleBatch   // or nil
}

type sampleBatch struct {
	*kmsg.RecordBatch
	samples []sample
	base    int64 // once it is acknowledged
}

var (
	heavyPartition  = topicPartition{topic: heavyTopic}
	unusualFramings = slices.DeleteFunc(slices.Clone(framings), func(f framing) bool {
		return !slices.Contains([]string{"gzip in two members", "Java's snappy in two streams", "lz4 with a size and checksums"}, f.name)
	})
)

func (k *kafkaApp) startHeavyProducer() {
	k.startRover("a heavy producer", &heavyProducer{app: k, next: sequence{producer: rand.Int64()}}, false)
}

func (p *heavyProducer) startOver() {
	*p = heavyProducer{app: p.app, heavy: p.heavy, next: sequence{producer: rand.Int64()}, end: -1}
}

func (p *heavyProducer) create(ctx context.Context, node kmsg.Requestor) bool {
	q := &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{topicToCreate(heavyTopic, 1)}, TimeoutMillis: 5000}
	a, err := q.RequestWith(ctx, node)
	p.created = err == nil && (a.Topics[0].ErrorCode == 0 || errors.Is(kerr.ErrorForCode(a.Topics[0].ErrorCode), kerr.TopicAlreadyExists))
	return p.created
}

// change writes a new batch. Now and then it leaves before the answer, and a later visit sends the batch again.
func (p *heavyProducer) change(ctx context.Context, node kmsg.Requestor) bool {
	samples := plainSamples(3, 1000)
	f := unusualFramings[rand.IntN(len(unusualFramings))]
	if p.heavy < heavyBatchesMax && rand.IntN(6) == 0 {
		p.heavy++
		samples = plainSamples(3+2*rand.IntN(2), 750_000)
		f = cheapFramings[1]
		p.app.events.add("heavy batches", 1)
	}
	p.inFlight = &sampleBatch{RecordBatch: f.apply(p.next.batch(samples)), samples: samples}
	p.next = p.next.plus(len(samples))
	if rand.IntN(4) == 0 {
		_, _ = p.app.produceOnce(ctx, node, heavyPartition, p.inFlight.request())
		return false
	}
	return p.finish(ctx, node)
}

func (b *sampleBatch) request() *kmsg.ProduceRequest {
	return produceRequest(acksAll, heavyPartition.gets(b.RecordBatch))
}

func (p *heavyProducer) finish(ctx context.Context, node kmsg.Requestor) bool {
	b := p.inFlight
	got, judged := p.app.produceOnce(ctx, node, heavyPartition, b.request())
	if !judged {
		return false
	}
	if got.err != nil || p.end >= 0 && got.base != p.end {
		p.app.fail("K1: a batch of %d records at %v gets %v", len(b.samples), heavyPartition.at(p.end), got)
		return false
	}
	b.base = got.base
	p.end = b.base + int64(len(b.samples))
	p.inFlight = nil
	p.stored = append(p.stored, b)
	p.stored = p.stored[max(len(p.stored)-rememberedBatches, 0):]
	return true
}

func (p *heavyProducer) check(ctx context.Context, node kmsg.Requestor) bool {
	if !p.created && !p.create(ctx, node) || p.inFlight != nil && !p.finish(ctx, node) {
		return false
	}
	if len(p.stored) == 0 {
		return true
	}
	b := p.stored[rand.IntN(len(p.stored))]
	got, judged := p.app.produceOnce(ctx, node, heavyPartition, b.request())
	if !judged {
		return false
	}
	if got != (produced{base: b.base}) {
		p.app.fail("K1: the batch of %d records at %v is resent, and gets %v", len(b.samples), heavyPartition.at(b.base), got)
	}
	p.app.events.add("resent batches that were compressed again", 1)
	p.read(ctx, node, b)
	return true
}

// read fetches one piece of a batch, and accepts any error.
func (p *heavyProducer) read(ctx context.Context, node kmsg.Requestor, b *sampleBatch) {
	limits := usualLimits
	limits.partitionBytesMax = 1
	q := limits.request(heavyPartition.at(b.base + rand.Int64N(int64(len(b.samples)))))
	a, err := q.RequestWith(ctx, node)
	if err != nil {
		return
	}
	all, err := readFetched(q, a, true)
	if err != nil {
		p.app.fail("K17: %v", err)
	}
	got := all[heavyPartition]
	for _, r := range got.records {
		if at := int(r.offset - b.base); at >= len(b.samples) || !r.equal(b.samples[at]) || got.compressed == 0 {
			p.app.fail("K17: %v has %v, in %d compressed batches", heavyPartition.at(r.offset), r.sample, got.compressed)
		}
	}
}
