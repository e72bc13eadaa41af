package peers

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/cmd/millrace/cli/bench"
)

// producerOptions leave the size of the batches to the client.
func producerOptions(topic string, codec kgo.CompressionCodec, window int) []kgo.Opt {
	return []kgo.Opt{
		kgo.DefaultProduceTopic(topic), kgo.RequiredAcks(kgo.AllISRAcks()), kgo.ProducerBatchCompression(codec),
		kgo.ProducerLinger(0), kgo.MaxBufferedRecords(window),
	}
}

// A kafkaProducer sends its samples in turn.
type kafkaProducer struct {
	client  *kgo.Client
	samples []kgo.Record
}

// awaitTopic stores the first record.
func (p *kafkaProducer) awaitTopic(r *round) {
	await(r.t, "the topic", func() error { return p.client.ProduceSync(r.ctx, new(p.samples[0])).FirstErr() })
}

// send ends after a time or a number of records, once all are acknowledged.
func (p *kafkaProducer) send(ctx context.Context, span time.Duration, countMax uint64) (result bench.Result, _ error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	acknowledged := func(_ *kgo.Record, err error) {
		if err != nil {
			fail(err)
		}
	}
	begin := time.Now()
	for time.Since(begin) < span && result.Messages < countMax && ctx.Err() == nil {
		records := make([]kgo.Record, 100)
		for i := range records {
			records[i] = p.samples[result.Messages%uint64(len(p.samples))]
			p.client.Produce(ctx, &records[i], acknowledged)
			result.Messages++
		}
	}
	err := p.client.Flush(ctx)
	result.PerSecond = float64(result.Messages) / time.Since(begin).Seconds()
	return result, errors.Join(err, context.Cause(ctx))
}
