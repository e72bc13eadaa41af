//go:build cases

package bucket

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/bucket"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/integration/tables"
)

// tableStream is the one partition of the compact topic "table".
const tableStream = "table-0"

// cleanedOften are the configs with which a round follows each write within seconds, and purges the last round's tombstones.
var cleanedOften = []string{"cleanup.policy=compact", "segment.ms=1000", "min.cleanable.dirty.ratio=0", "delete.retention.ms=100"}

// tableWriter writes to that topic, and remembers what was confirmed.
type tableWriter struct {
	t       *testing.T
	random  *rand.Rand
	written tables.Written
}

func newTableWriter(t *testing.T) *tableWriter {
	return &tableWriter{t: t, random: rand.New(rand.NewPCG(1, 0))}
}

func startTableSaver(t *testing.T, c objects.Config, more ...string) *saver {
	t.Helper()
	return startSaver(t, c, append(more, harness.WithKafka)...)
}

func kafkaClient(t *testing.T, n *harness.Node, options ...kgo.Opt) (*kgo.Client, context.Context, func()) {
	t.Helper()
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(n.Kafka), kgo.MetadataMinAge(100*time.Millisecond))...)
	harness.Must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 2*rig.UsableWithin)
	context.AfterFunc(ctx, c.Close) // an idempotent producer would otherwise retry for ever
	return c, ctx, cancel
}

func (w *tableWriter) create(n *harness.Node, configs ...string) {
	w.t.Helper()
	topic := kmsg.CreateTopicsRequestTopic{Topic: "table", NumPartitions: 1, ReplicationFactor: -1}
	for _, pair := range configs {
		name, value, _ := strings.Cut(pair, "=")
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	c, ctx, done := kafkaClient(w.t, n)
	defer done()
	answer, err := (&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{topic}, TimeoutMillis: 30_000}).RequestWith(ctx, c)
	harness.Must(w.t, err)
	harness.Must(w.t, kerr.ErrorForCode(answer.Topics[0].ErrorCode))
}

// configure returns the message of a refusal, or "".
func (w *tableWriter) configure(n *harness.Node, configs ...string) string {
	w.t.Helper()
	topic := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "table"}
	for _, pair := range configs {
		name, value, _ := strings.Cut(pair, "=")
		topic.Configs = append(topic.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	c, ctx, done := kafkaClient(w.t, n)
	defer done()
	answer, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{topic}}).RequestWith(ctx, c)
	harness.Must(w.t, err)
	if refusal := answer.Resources[0]; refusal.ErrorCode != 0 {
		return *refusal.ErrorMessage
	}
	return ""
}

func (w *tableWriter) put(n *harness.Node, records ...*kgo.Record) {
	w.t.Helper()
	c, ctx, done := kafkaClient(w.t, n, kgo.DefaultProduceTopic("table"), kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ProducerBatchMaxBytes(64<<10))
	defer done()
	harness.Must(w.t, c.ProduceSync(ctx, records...).FirstErr())
	for _, r := range records {
		w.written = append(w.written, tables.Message{Offset: uint64(r.Offset), Key: r.Key, Value: r.Value})
	}
}

// churn changes 200 keys, so many times in all. Every fifth change is a deletion, and the last one is none.
func (w *tableWriter) churn(n *harness.Node, changes int) {
	w.t.Helper()
	records := make([]*kgo.Record, changes)
	for i := range records {
		records[i] = &kgo.Record{Key: fmt.Append(nil, "key", w.random.IntN(200))}
		for deletes := w.random.IntN(5) == 0 && i+1 < changes; !deletes && len(records[i].Value) < 400; {
			records[i].Value = fmt.Appendf(records[i].Value, "%016x", w.random.Uint64())
		}
	}
	w.put(n, records...)
}

func (w *tableWriter) next() uint64 { return w.written[len(w.written)-1].Offset + 1 }

// read returns a topic's records up to an offset. The last one before it must still be there.
func (w *tableWriter) read(n *harness.Node, topic string, next uint64) (got []tables.Message) {
	w.t.Helper()
	c, ctx, done := kafkaClient(w.t, n, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()))
	defer done()
	for len(got) == 0 || got[len(got)-1].Offset+1 < next {
		fetches := c.PollFetches(ctx)
		if ctx.Err() != nil {
			w.t.Fatalf("T3: the reader has %d records, and does not reach offset %d: %v", len(got), next, fetches.Err())
		}
		for r := range fetches.RecordsAll() {
			got = append(got, tables.Message{Offset: uint64(r.Offset), Key: r.Key, Value: r.Value})
		}
	}
	return got
}

// want checks that a node has every key's last value, and returns how many records it has.
func (w *tableWriter) want(n *harness.Node) int {
	w.t.Helper()
	got := w.read(n, "table", w.next())
	harness.Must(w.t, w.written.Check(got, 0, w.next()))
	return len(got)
}

// awaitCleaned waits until a node has fewer messages than so many.
func (w *tableWriter) awaitCleaned(n *harness.Node, below uint64) {
	w.t.Helper()
	rig.Retry(w.t, 2*rig.UsableWithin, func() error {
		if got := len(w.read(n, "table", w.next())); uint64(got) >= below {
			return fmt.Errorf("the table has %d messages", got)
		}
		return nil
	})
}

// awaitBucket waits until the bucket has the whole table, in fewer messages than so many.
func (w *tableWriter) awaitBucket(n *harness.Node, below uint64) {
	w.t.Helper()
	rig.Retry(w.t, 3*rig.UsableWithin, func() error {
		var status bucket.Status
		err := n.Call("GET", bucket.Path, nil, &status)
		done := func(s bucket.StreamStatus) bool {
			return s.Stream == tableStream && s.State == bucket.Saved && s.Next >= w.next() && s.Messages < below && s.HistoryMessages == 0
		}
		if err != nil || !slices.ContainsFunc(status.Streams, done) {
			return fmt.Errorf("the bucket lacks offset %d, or has %d messages or more: %+v, %v", w.next()-1, below, status, err)
		}
		return nil
	})
}

// secretRecord has a value that compresses, so that only a search that decompresses finds it in a batch.
func secretRecord() *kgo.Record {
	return &kgo.Record{Key: []byte("customer"), Value: bytes.Repeat([]byte("the customer's address "), 50)}
}
