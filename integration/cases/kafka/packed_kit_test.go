//go:build cases

package kafka

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/wire/amqp091"
)

// This file helps the cases that compare a stream that packs with a twin that does not.

var codecNames = slices.Sorted(maps.Keys(codecs))

// encodedBatch is batch for whole records, with a codec.
func encodedBatch(t *testing.T, codec string, records ...*kgo.Record) kmsg.RecordBatch {
	b := batch()
	b.NumRecords = int32(len(records))
	b.LastOffsetDelta = b.NumRecords - 1
	b.FirstTimestamp = records[0].Timestamp.UnixMilli()
	b.MaxTimestamp = b.FirstTimestamp
	for i, r := range records {
		record := kmsg.Record{OffsetDelta: int32(i), TimestampDelta64: r.Timestamp.UnixMilli() - b.FirstTimestamp, Key: r.Key, Value: r.Value}
		for _, h := range r.Headers {
			record.Headers = append(record.Headers, kmsg.Header{Key: h.Key, Value: h.Value})
		}
		encoded := record.AppendTo(nil)[1:] // without its length
		b.Records = append(binary.AppendVarint(b.Records, int64(len(encoded))), encoded...)
		b.MaxTimestamp = max(b.MaxTimestamp, r.Timestamp.UnixMilli())
	}
	if codec == "none" {
		return b
	}
	return compressed(t, codec, b)
}

// The sample has one batch for each codec. Each has another filter value, and its last record matches every filter.
const (
	sampleBatch = 42
	sampleSize  = 5 * sampleBatch
	sampleLast  = sampleSize - 1
)

func sampleRecord(i int) *kgo.Record {
	r := variedRecord("", i)
	region := []string{"eu", "us", "asia"}[i%3]
	r.Headers = append(r.Headers,
		kgo.RecordHeader{Key: "region", Value: []byte(region)}, kgo.RecordHeader{Key: "x-stream-filter-value", Value: fmt.Append(nil, "batch-", i/sampleBatch)})
	if i%sampleBatch == sampleBatch/2 {
		r.Headers[len(r.Headers)-1].Value = fmt.Append(nil, "middle-", i/sampleBatch)
	}
	return r
}

// sampleBatches are those of producer 7.
func sampleBatches(t *testing.T) (list []kmsg.RecordBatch) {
	for i, codec := range codecNames {
		records := make([]*kgo.Record, sampleBatch)
		for j := range records {
			records[j] = sampleRecord(i*sampleBatch + j)
		}
		list = append(list, numbered(encodedBatch(t, codec, records...), i*sampleBatch))
	}
	return list
}

// numbered gives a batch to producer 7.
func numbered(b kmsg.RecordBatch, sequence int) kmsg.RecordBatch {
	b.ProducerID = 7
	b.ProducerEpoch = 0
	b.FirstSequence = int32(sequence)
	return b
}

// storeBatches awaits each batch, so each has a chunk of its own. Its offset must be its sequence.
func (c *conn) storeBatches(topic string, batches ...kmsg.RecordBatch) {
	c.t.Helper()
	for _, b := range batches {
		same(c.t, "K1: the offset of a batch", produced(c.want(0, produce(topic, b)))[0].BaseOffset, int64(b.FirstSequence))
	}
}

// wantSample reads the sample from an offset. Like a client, it skips the earlier records of the first batch.
func (c *conn) wantSample(topic string, from int64) {
	c.t.Helper()
	next := from
	c.each(topic, from, func(r *kgo.Record) {
		if r.Offset >= from {
			same(c.t, "V1: a record of "+topic, fmt.Sprint(r.Offset, portrait(r)), fmt.Sprint(next, portrait(sampleRecord(int(next)))))
			next++
		}
	})
	same(c.t, "V1: the end of "+topic, next, sampleSize)
}

// batchesOf returns the batches of a Fetch's answer as they came.
func (c *conn) batchesOf(q *kmsg.FetchRequest) (list []kmsg.RecordBatch) {
	c.t.Helper()
	const lengthEnd = 12
	for data := fetched(c.want(0, q))[0].RecordBatches; len(data) > 0; {
		var b kmsg.RecordBatch
		harness.Must(c.t, b.ReadFrom(data))
		list = append(list, b)
		data = data[lengthEnd+b.Length:]
	}
	return list
}

// fetchedCodecs names the codec of each batch that a Fetch of the sample gets.
func (c *conn) fetchedCodecs(topic string, version int16) (names []string) {
	c.t.Helper()
	for next := int64(0); next < sampleSize; {
		q := fetch(topic, next)
		q.Version = version
		for _, b := range c.batchesOf(q) {
			names = append(names, []string{"none", "gzip", "snappy", "lz4", "zstd"}[b.Attributes&7])
			next = b.FirstOffset + int64(b.LastOffsetDelta) + 1
		}
	}
	return names
}

// verdicts counts the batches that a node has packed, and those that it has converted by reason.
func verdicts(t *testing.T, n *harness.Node) string {
	t.Helper()
	text := fmt.Sprint("packed ", metric(t, n, "kafka_batches_packed_total"))
	for _, reason := range []string{"small", "heavy", "unusual"} {
		if count := metric(t, n, `kafka_batches_converted_total{reason="`+reason+`"}`); count > 0 {
			text += fmt.Sprint(", ", reason, " ", count)
		}
	}
	return text
}

// readOverStreamPort is readRecords with each message as text.
func readOverStreamPort(t *testing.T, n *harness.Node, config client.ConsumerConfig, last int) (messages []string) {
	t.Helper()
	for _, r := range readRecords(t, n, config, last) {
		messages = append(messages, fmt.Sprintf("%d:%q", r.Offset, r.Message))
	}
	return messages
}

// readRecords reads as a stream client, up to the first message at or after last.
func readRecords(t *testing.T, n *harness.Node, config client.ConsumerConfig, last int) (records []client.Record) {
	t.Helper()
	conn := streamClient(t, n)
	defer conn.Abort()
	done := make(chan error, 1)
	finished := false
	config.Deliver = func(d *client.Delivery) {
		for r, err := range d.Records() {
			if finished {
				return
			}
			r.Message = bytes.Clone(r.Message)
			records = append(records, r)
			if finished = err != nil || int(r.Offset) >= last; finished {
				done <- err
			}
		}
	}
	ctx := bounded(t)
	_, err := conn.Subscribe(ctx, config)
	harness.Must(t, err)
	select {
	case err = <-done:
	case <-ctx.Done():
		err = fmt.Errorf("V1: a reader of %s has not reached offset %d", config.Stream, last)
	}
	harness.Must(t, err)
	return records
}

// readOverAMQPPort returns the routing key, the properties and the body of each message of the sample from an offset.
func readOverAMQPPort(t *testing.T, n *harness.Node, stream string, from int) (messages []string) {
	t.Helper()
	start := amqp091.Table(nil).With("x-stream-offset", amqp091.Number(amqp091.Int64, uint64(from)))
	in := openAMQP(t, n, &amqp091.BasicQos{PrefetchCount: sampleSize}, &amqp091.BasicConsume{Queue: stream, Tag: "reader", Arguments: start})
	awaitAMQP[*amqp091.BasicConsumeOK](t, in)
	for range sampleSize - from {
		messages = append(messages, readAMQPDelivery(t, in, stream))
	}
	return messages
}

func readAMQPDelivery(t *testing.T, in *bufio.Reader, stream string) string {
	method, err := new(amqp091.Decoder).Method(readAMQPFrame(t, in).Payload)
	harness.Must(t, err)
	key := string(method.(*amqp091.BasicDeliver).RoutingKey)
	if key == stream { // a record without a key
		key = "the stream"
	}
	header := readAMQPFrame(t, in).Payload
	size, err := amqp091.DecodeHeader(header, new(amqp091.Properties))
	harness.Must(t, err)
	var body []byte
	for uint64(len(body)) < size {
		body = append(body, readAMQPFrame(t, in).Payload...)
	}
	return fmt.Sprintf("%q %q %q", key, header, body)
}

// sameMessages also fails if the twin has not given that many.
func sameMessages(t *testing.T, what string, count int, packed, plain []string) {
	t.Helper()
	same(t, what+": the twin's messages", len(plain), count)
	for i := range min(len(packed), count) {
		same(t, "V1: "+what, packed[i], plain[i])
	}
	same(t, "V1: "+what+": messages", len(packed), count)
}
