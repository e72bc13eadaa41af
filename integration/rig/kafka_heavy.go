package rig

import (
	"bytes"
	"context"
	"fmt"
	"sort"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// This file writes the heaviest batches that a stream still packs. A reader on the stream port gets each of them as one
// chunk, whose frame is larger than any that a publisher can send.

// A HeavyShape is a kind of record that makes such a chunk extreme in one respect.
type HeavyShape struct {
	Name string
	// Body is the value of the record at an offset.
	Body func(offset int) string
	// RepeatsHeaders means that its messages have the annotation x-kafka-headers.
	RepeatsHeaders bool

	key     []byte
	headers []kmsg.Header
	codecs  []chunk.Compression // one batch for each
	// Each chunk must have at least so many entries and bytes, or the shape tests too little.
	entriesMin, bytesMin int
}

// HeavyShapes has the most entries, the most bytes, and an everyday record in between.
var HeavyShapes = []HeavyShape{
	{
		Name:       "most records",
		Body:       func(offset int) string { return string(rune('a' + offset%26)) },
		codecs:     packedtest.Codecs,
		entriesMin: 36_000, // more than a signed 16-bit count holds
		bytesMin:   1 << 20,
	},
	{
		Name:       "keys and headers",
		Body:       func(offset int) string { return fmt.Sprintf("%020d", offset) },
		key:        []byte("customer"),
		headers:    []kmsg.Header{{Key: "a", Value: []byte("1")}, {Key: "b", Value: []byte("2")}, {Key: "c", Value: []byte("3")}},
		codecs:     packedtest.Codecs[1:],
		entriesMin: 20_000,
		bytesMin:   chunk.PackedWeightMax,
	},
	{
		Name:           "largest messages",
		RepeatsHeaders: true,
		Body:           func(offset int) string { return fmt.Sprint(offset) },
		// A message has its headers twice if a name repeats. No batch is uncompressed, because producers send at most 1 MiB.
		headers:    []kmsg.Header{{Key: "hop"}, {Key: "hop", Value: bytes.Repeat([]byte("millrace"), 1000)}},
		codecs:     packedtest.Codecs[1:],
		entriesMin: 250,
		bytesMin:   2 * chunk.PackedWeightMax * 98 / 100,
	},
}

// Write creates a stream that packs, and fills it. It returns an offset inside the second batch, and the stream's end.
func (s HeavyShape) Write(t *testing.T, n *harness.Node, stream string) (inside, end int) {
	t.Helper()
	conn := Dial(t, n)
	defer conn.Abort()
	ctx, cancel := context.WithTimeout(t.Context(), UsableWithin)
	defer cancel()
	harness.Must(t, conn.Create(ctx, stream, map[string]string{"compression.type": "producer"}))
	c := KafkaClient(t, n)
	for i, codec := range s.codecs {
		records := s.batch(end)
		// The library's own producer would decide where a batch ends.
		partitions := []kmsg.ProduceRequestTopicPartition{{Records: packedtest.Batch(codec, records...)}}
		q := &kmsg.ProduceRequest{Topics: []kmsg.ProduceRequestTopic{{Topic: stream, Partitions: partitions}}}
		a, err := q.RequestWith(ctx, c.SeedBrokers()[0])
		harness.Must(t, err)
		harness.Must(t, kerr.ErrorForCode(a.Topics[0].Partitions[0].ErrorCode))
		if i == 1 {
			inside = end + len(records)*2/3
		}
		end += len(records)
	}
	if packed, err := n.Metric("/metrics", "millrace_kafka_batches_packed_total"); int(packed) != len(s.codecs) {
		t.Fatalf("the node has packed %v batches, want %d; error: %v", packed, len(s.codecs), err)
	}
	s.checkChunks(ctx, t, conn, stream)
	return inside, end
}

// batch returns as many records as a packed entry can hold.
func (s HeavyShape) batch(first int) []packedtest.Record {
	records := make([]packedtest.Record, 2*s.entriesMin)
	for i := range records {
		records[i] = packedtest.Record{Key: s.key, Value: []byte(s.Body(first + i)), Headers: s.headers, Millis: 1_700_000_000_000}
	}
	tooHeavy := func(last int) bool {
		return chunk.PackedWeight(len(packedtest.Records(records[:last+1]...)), last+1) > chunk.PackedWeightMax
	}
	return records[:sort.Search(len(records), tooHeavy)]
}

func (s HeavyShape) checkChunks(ctx context.Context, t *testing.T, conn *client.Conn, stream string) {
	t.Helper()
	headers := make(chan chunk.Header)
	_, err := conn.Subscribe(ctx, client.ConsumerConfig{Stream: stream, Offset: wire.FromOffset(0), Deliver: func(d *client.Delivery) {
		select {
		case headers <- d.Header:
		case <-ctx.Done():
		}
	}})
	harness.Must(t, err)
	var h chunk.Header
	for range s.codecs {
		select {
		case h = <-headers:
		case <-ctx.Done():
			t.Fatalf("V1: a batch does not arrive: %v", ctx.Err())
		}
		if int(h.Entries) < s.entriesMin || int(h.DataLength) < s.bytesMin {
			t.Fatalf("a chunk has only %d entries in %d bytes", h.Entries, h.DataLength)
		}
	}
	t.Logf("FIGURE heaviest batches: %s: a stream reader's chunk has %d entries in %d bytes", s.Name, h.Entries, h.DataLength)
}
