//go:build cases

package kafka

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

func TestLimits_ofProduce(t *testing.T) {
	n, c := start(t, "--memory-limit=1GiB")
	c.create("wide", 48)
	for _, p := range produced(c.ask(produce("wide", slices.Repeat([]kmsg.RecordBatch{batch(filler(84, 10_000)...)}, 48)...))) {
		same(t, "a code in a request of 40 MB", p.ErrorCode, 0)
	}
	consume(t, n, "wide", 48*84)

	c.create("large", 1)
	value := bytes.Repeat([]byte("0123456789"), 1_000_000)
	for _, codec := range []string{"none", "zstd"} {
		producer := franz(t, n.Kafka, kgo.ProducerBatchMaxBytes(11<<20), kgo.ProducerBatchCompression(codecs[codec]))
		harness.Must(t, producer.ProduceSync(bounded(t), &kgo.Record{Topic: "large", Value: value}).FirstErr())
	}
	for _, r := range consume(t, n, "large", 2) {
		same(t, "V2: a record of 10 MB is intact", bytes.Equal(r.Value, value), true)
	}
	c.want(10, produce("large", batch(filler(1, 16<<20)...)))
	c.want(10, produce("large", batch(filler(400_000, 0)...))) // small records grow most
	c.each("large", c.store("large", filler(1, 16<<20-200)...), func(r *kgo.Record) { same(t, "V2: the size", len(r.Value), 16<<20-200) })

	c.want(3, produce("missing", make([]kmsg.RecordBatch, 10_000)...))
	c.send(produce("missing", make([]kmsg.RecordBatch, 10_001)...))
	c.wantClosed()
	awaitLog(t, n, "10000")
}

// claiming returns a request's frame with another size.
func (c *conn) claiming(size uint32, q kmsg.Request) []byte {
	frame := c.frame(q)
	binary.BigEndian.PutUint32(frame, size)
	return frame
}

func TestLimits_ofRequests(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	waitless := fetch("orders", 0)
	waitless.MaxWaitMillis = 0
	for limit, q := range map[uint32]kmsg.Request{100 << 20: produce("orders", batch("a")), 4 << 20: waitless, 512 << 10: metadata("orders"), 256 << 10: listOffsets("orders", latest)} {
		c := dial(t, n)
		frame := c.claiming(limit, q)
		c.write(frame)
		c.write(make([]byte, 4+int(limit)-len(frame)))
		same(t, "the code at the limit", codeOf(c.receive(q)), 0)
		c.write(c.claiming(limit+1, q))
		c.wantClosed()
	}
	awaitLog(t, n, "the limit is")
	same(t, "partitions of a Fetch", len(fetched(c.want(0, fetch("orders", make([]int64, 20_000)...)))), 20_000)
	c.send(fetch("orders", make([]int64, 20_001)...))
	c.wantClosed()
}

// Java repeats a topic's name at each change of topic, so a wide consumer's Fetch grows as its partitions mix.
func TestLimits_ofAFetchWithMixedTopics(t *testing.T) {
	const named = 7000
	_, c := start(t)
	topics := []string{strings.Repeat("a", 240), strings.Repeat("b", 240)}
	for _, topic := range topics {
		c.create(topic, 2)
		c.want(0, produce(topic, batch(topic[:1]+"0"), batch(topic[:1]+"1")))
	}
	q := fetch("")
	q.Topics = nil
	for i := range int32(named) { // only the last four partitions exist
		asked := fetch(topics[i%2], 0).Topics[0]
		asked.Partitions[0].Partition = (named - 1 - i) / 2
		q.Topics = append(q.Topics, asked)
	}
	rig.Eventually(t, "the last partitions have their records", func() bool {
		answers := c.ask(q).(*kmsg.FetchResponse).Topics
		same(t, "the answered partitions", len(answers), named)
		var got []string
		for _, a := range answers[named-4:] {
			if a.Partitions[0].ErrorCode == 0 {
				got = append(got, listed(recordsOf(t, a.Partitions[0])))
			}
		}
		return slices.Equal(got, []string{"0:a1", "0:b1", "0:a0", "0:b0"})
	})
}

// Further requests wait, and are answered in order. Only a client's own pause counts towards its timeout.
func TestLimits_ofWaitingRequests(t *testing.T) {
	n, c := start(t, "--stream-partial-frame-timeout=1s")
	c.create("orders", 1)
	requests := append([]kmsg.Request{fetch("orders", 0)}, slices.Repeat([]kmsg.Request{produce("other", batch("a"))}, 300)...)
	other := dial(t, n)
	other.create("other", 1)
	c.send(requests...)
	rig.Eventually(t, "the node reads ahead", func() bool { return other.offset("other", latest) >= 128 })
	stalled := dial(t, n)
	stalled.write(stalled.frame(produce("orders", batch("never")))[:60])
	stalled.wantClosed()
	same(t, "requests that were read behind the Fetch", other.offset("other", latest), 128)
	other.store("orders", "b")
	for _, q := range requests {
		same(t, "the code", codeOf(c.receive(q)), 0)
	}
}

func TestLimits_eachTruncatedRequestIsRefused(t *testing.T) {
	n, _ := start(t)
	eachCall(t, n, func(t *testing.T, _ string, x call) {
		body := new(conn).frame(x.request("orders"))[4:]
		for size := range body {
			c := dial(t, n)
			c.write(sized(body[:size]))
			c.wantClosed()
		}
	})
	same(t, "topics", dial(t, n).topics(), "")
	awaitLog(t, n, "truncated")
}

// The last byte of a flexible request counts its tagged fields. A decoder must not trust that count.
func TestLimits_aFalseCountOfTagsIsRefused(t *testing.T) {
	n, _ := start(t)
	for _, q := range []kmsg.Request{&kmsg.ApiVersionsRequest{Version: 3}, metadata("orders"), fetch("orders", 0), produce("orders", batch("a"))} {
		c := dial(t, n)
		frame := c.frame(q)
		c.write(sized(binary.AppendUvarint(frame[4:len(frame)-1], math.MaxUint32)))
		c.wantClosed()
	}
}
