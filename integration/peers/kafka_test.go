package peers

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/cmd/millrace/cli/bench"
)

// kafkaDriver drives one partition with franz-go: acks=all, no compression, and the load's window. The client chooses
// the size of its batches.
type kafkaDriver struct{}

// kafkaWarmUps is how many times longer Kafka's warm-up is than the others', because Java compiles as it runs.
const kafkaWarmUps = 4

func (kafkaDriver) publish(r *round, l bench.Load) work {
	c, err := kgo.NewClient(kgo.SeedBrokers(r.addrs...), kgo.DefaultProduceTopic(streamNames(1)[0]), kgo.AllowAutoTopicCreation(),
		kgo.RequiredAcks(kgo.AllISRAcks()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0), kgo.MaxBufferedRecords(l.Window))
	check(r.t, err)
	r.t.Cleanup(c.Close)
	body := make([]byte, l.Size)
	await(r.t, "the topic", func() error { return c.ProduceSync(r.ctx, &kgo.Record{Value: body}).FirstErr() })
	if r.isWarmUp {
		l.Time *= kafkaWarmUps
	}
	return func() (result bench.Result, _ error) {
		ctx, fail := context.WithCancelCause(r.ctx)
		defer fail(nil)
		acknowledged := func(_ *kgo.Record, err error) {
			if err != nil {
				fail(err)
			}
		}
		begin := time.Now()
		for time.Since(begin) < l.Time && result.Messages*uint64(l.Size) < roundBytesMax && ctx.Err() == nil {
			records := make([]kgo.Record, l.Frame)
			for i := range records {
				records[i].Value = body
				c.Produce(ctx, &records[i], acknowledged)
			}
			result.Messages += uint64(l.Frame)
		}
		err := c.Flush(ctx)
		result.PerSecond = float64(result.Messages) / time.Since(begin).Seconds()
		return result, errors.Join(err, context.Cause(ctx))
	}
}
