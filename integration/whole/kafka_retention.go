package whole

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// This file checks K12 during all faults. Each replica applies retention by itself, so the replica that a node reads may
// begin before or after the leader's.

const (
	expiringTopic = "e"
	expiringLimit = 3 * segmentBytes
	// expiringBytes is a record's value, and expiringBatch the most records that are in flight.
	expiringBytes, expiringBatch = 2000, 4
	// expiringKeptMin is how many of the newest records no retention may delete.
	expiringKeptMin = (expiringLimit-segmentBytes)/(expiringBytes+200) - 2*expiringBatch
)

// expiringApp writes a topic with a size limit. Its only producer is idempotent, so each record's number is its offset.
type expiringApp struct {
	app       *kafkaApp
	partition topicPartition
	sent      atomic.Int64
	stored    atomic.Int64
}

func (w *world) startExpiringTopic() {
	k := w.kafka
	e := &expiringApp{app: k, partition: topicPartition{topic: expiringTopic}}
	c := k.open(kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression())) // or a packed log would not reach its limit
	topic := topicToCreate(expiringTopic, 1, k.topicConfigs(fmt.Sprint("retention.bytes=", expiringLimit), fmt.Sprint("segment.bytes=", segmentBytes))...)
	w.createTopic(c, topic)
	go e.produce(c)
	go e.read()
	go e.read()
}

func (e *expiringApp) produce(c *kgo.Client) {
	defer c.Close()
	for ; !e.app.finishing.Load(); time.Sleep(e.app.idlePace() / 2) {
		var records []*kgo.Record
		for range expiringBatch {
			records = append(records, &kgo.Record{Topic: expiringTopic, Value: fmt.Appendf(nil, "%-*d", expiringBytes, e.sent.Add(1)-1)})
		}
		if err := c.ProduceSync(context.Background(), records...).FirstErr(); err != nil {
			e.app.fail("K5: the producer of %s has given up a record: %v", expiringTopic, err)
		}
		e.stored.Store(e.sent.Load())
	}
}

// read is slower than the producer, so retention keeps overtaking it. It then goes on near the oldest record.
func (e *expiringApp) read() {
	for next := int64(0); !e.app.finishing.Load(); time.Sleep(pollEvery) {
		c := e.app.dialAnyNode()
		for range 20 {
			time.Sleep(rand.N(e.app.idlePace()))
			got, answered := e.app.tryFetch(c, fetchLimits{bytesMin: 1, bytesMax: 1 << 20, partitionBytesMax: 2 * expiringBytes}, e.partition.at(next))
			if !answered {
				break
			}
			next = e.judge(got[e.partition], next)
		}
		_ = c.Close() // nothing is in flight
	}
}

// judge returns the offset at which the reader goes on.
func (e *expiringApp) judge(got fetchedPartition, next int64) int64 {
	k := e.app
	if errors.Is(got.err, kerr.OffsetOutOfRange) {
		if sent := e.sent.Load(); next >= sent-expiringKeptMin {
			k.fail("K12: %v is out of range, although only %d records were sent", e.partition.at(next), sent)
		}
		k.events.add("resets after retention", 1)
		return max(min(next+expiringBatch*(1+rand.Int64N(8)), e.stored.Load()), next)
	}
	for _, r := range got.records[:min(len(got.records), 1)] { // with whole batches, it would keep up
		if r.offset != next || int64(numberIn(r.value)) != next {
			k.fail("K12: a Fetch at %v gets record %d at offset %d, and no error", e.partition.at(next), numberIn(r.value), r.offset)
		}
		next++
	}
	return next
}
