package whole

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file checks the part of K9 that concerns the stream port's clients.

func (t *callTrial) recordsOnTheStreamPort() {
	c := t.connect()
	log := c.newStream("stored", "")
	c.write(log, append(edgeSamples(), anySamples(50)...))
	ctx, cancel := context.WithTimeout(context.Background(), consumeTimeout)
	defer cancel()
	consumer, err := client.Open(ctx, t.streamConfig(), client.Options{})
	t.expect("a stream client", err, nil)
	defer consumer.Close()
	var messages []client.Message
	_ = consumer.ConsumeFrom(ctx, log.topic, "", client.First(), func(_ context.Context, m client.Message) error { // the count shows a failure
		if messages = append(messages, m); len(messages) == len(log.samples) {
			cancel()
		}
		return nil
	})
	t.check(len(messages) == len(log.samples), "a stream consumer gets %d of %d records", len(messages), len(log.samples))
	for i, s := range log.samples {
		m := messages[i]
		key, hasKey := m.StoredKey()
		sameKey := key == string(s.key) && hasKey == (s.key != nil)
		same := sameKey && bytes.Equal(m.Body, s.value) && m.Created.UnixMilli() == s.millis && maps.EqualFunc(m.Properties, s.properties(), holdsBytes)
		t.check(same, "a stream consumer gets %v as the key %q, the body %.24q, the time %v and %.24q", s, key, m.Body, m.Created, m.Properties)
	}
	t.filterValues(c)
}

// properties returns the last value of each name among the last 128 headers.
func (s sample) properties() map[string][]byte {
	all := map[string][]byte{}
	for _, h := range s.headers[max(len(s.headers)-128, 0):] {
		if utf8.ValidString(h.Key) {
			all[h.Key] = h.Value
		}
	}
	return all
}

func holdsBytes(property any, value []byte) bool {
	if property == nil || value == nil {
		return property == nil && value == nil
	}
	return fmt.Sprintf("%s", property) == string(value)
}

// filterValues tags only one record of each compressed batch, and gives it an earlier header of the same name.
func (t *callTrial) filterValues(c *trialConn) {
	const header = "x-stream-filter-value"
	log := c.newStream("tagged", "")
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	for position := range 3 {
		samples := plainSamples(3, 10)
		value := fmt.Sprint("region-", position)
		samples[position].headers = []kmsg.Header{{Key: header, Value: []byte("earlier")}, {Key: "other"}, {Key: header, Value: []byte(value)}}
		offset := uint64(log.end()) + uint64(position)
		t.expectStored("a tagged batch", c.produce(log.gets(framings[position].apply(newBatch(samples)))), log, samples)
		t.expect("a consumer with the filter value "+value, awaitFiltered(ctx, t.streamConfig(), log.topic, value, offset), nil)
	}
}

// storedTime stands for the time of storing in a sample of a message that has no creation-time.
const storedTime = -1

// foreignMessages are encoded by hand, because Millrace's client writes no such sections.
var foreignMessages = []struct {
	encoded string
	want    sample
}{
	{"no AMQP", sample{value: []byte("no AMQP")}},
	{"\x00\x53\x75\xa0\x09short", sample{value: []byte("\x00\x53\x75\xa0\x09short")}},
	{"\x00\x53\x75\xa0\x00", sample{value: []byte{}}},
	{"\x00\x53\x75\xa0\x03one\x00\x53\x75\xa0\x40" + strings.Repeat("2", 64), sample{value: []byte("one" + strings.Repeat("2", 64))}},
	{"\x00\x53\x77\xa1\x04text", sample{value: []byte("text")}},
	{ // annotations, of which only those with x- become headers
		"\x00\x53\x72\xc1\x25\x06\xa3\x03x-a\xa1\x01b\xa3\x03y-a\xa1\x01c\xa3\x0dx-routing-key\xa1\x03key\x00\x53\x75\xa0\x01v",
		sample{key: []byte("key"), value: []byte("v"), headers: []kmsg.Header{{Key: "x-a", Value: []byte("b")}}},
	},
	{ // a list, which is left out, a byte and an unsigned long
		"\x00\x53\x74\xc1\x16\x06\xa1\x01l\x45\xa1\x01n\x51\xfe\xa1\x01u\x80\xff\xff\xff\xff\xff\xff\xff\xff\x00\x53\x75\xa0\x01v",
		sample{value: []byte("v"), headers: []kmsg.Header{{Key: "n", Value: []byte("-2")}, {Key: "u", Value: []byte("18446744073709551615")}}},
	},
	{ // a forwarder has copied x-kafka-null, but added a body
		"\x00\x53\x72\xc1\x10\x02\xa3\x0cx-kafka-null\x41\x00\x53\x75\xa0\x01v", sample{value: []byte("v")},
	},
	{ // a forwarder has copied x-kafka-headers with h=1, but changed the property
		"\x00\x53\x72\xc1\x19\x02\xa3\x0fx-kafka-headers\xa0\x05\x02\x02h\x021\x00\x53\x74\xc1\x07\x02\xa1\x01h\xa1\x012\x00\x53\x75\xa0\x01v",
		sample{value: []byte("v"), headers: []kmsg.Header{{Key: "h", Value: []byte("2")}}},
	},
}

func (t *callTrial) messagesOfTheStreamPort() {
	c := t.connect()
	log := c.newStream("foreign", "")
	ctx, cancel := context.WithTimeout(context.Background(), consumeTimeout)
	defer cancel()
	began := time.Now().UnixMilli()
	t.publishEncoded(ctx, log)
	t.publishProperties(ctx, log, chunk.CompressionNone)
	t.publishProperties(ctx, log, chunk.CompressionGzip)
	time.Sleep(time.Second)
	ended := time.Now().UnixMilli() - 500
	limits := usualLimits
	limits.partitionBytesMax = 1
	for _, limits := range []fetchLimits{limits, usualLimits} {
		for from := range log.end() { // some lie inside a sub-batch
			got := c.fetchAll(limits, log.at(from))[log.topicPartition]
			for i := range got.records {
				if r := &got.records[i]; r.millis >= began-500 && r.millis <= ended {
					r.millis = storedTime
				}
			}
			t.check(t.expectRecords(got, log, from) > from, "a Fetch at %v is empty", log.at(from))
		}
	}
}

func (t *callTrial) publishEncoded(ctx context.Context, log *expectedLog) {
	c, err := client.DialLeader(ctx, t.streamConfig(), log.topic)
	t.expect("a stream client", err, nil)
	defer c.Abort()
	p, err := c.DeclarePublisher(ctx, client.PublisherConfig{Stream: log.topic})
	t.expect("a publisher", err, nil)
	for _, m := range foreignMessages {
		_, err := p.Publish([]byte(m.encoded))
		t.expect("a message", err, nil)
		m.want.millis = storedTime
		log.samples = append(log.samples, m.want)
	}
	t.expect("the confirms", p.Drain(ctx), nil)
}

func (t *callTrial) publishProperties(ctx context.Context, log *expectedLog, compression chunk.Compression) {
	c, err := client.Open(ctx, t.streamConfig(), client.Options{StoreKeys: true, Compression: compression})
	t.expect("a stream client", err, nil)
	defer c.Close()
	properties := map[string]any{"text": "text", "7": 7, "-300": -300, "1099511627776": int64(1 << 40), "0.1": 0.1, "2500000": 2.5e6, "true": true, "false": false}
	var messages []client.Message
	for i, text := range slices.Sorted(maps.Keys(properties)) {
		m := client.Message{Body: noise(i + 1), Properties: map[string]any{"p": properties[text]}, ContentType: []string{"", "left/out"}[i/4]}
		want := sample{value: m.Body, headers: []kmsg.Header{{Key: "p", Value: []byte(text)}}, millis: storedTime}
		if i%2 == 0 {
			m.RoutingKey = text
			want.key = []byte(text)
		}
		if i%3 > 0 {
			want.millis = []int64{-86_400_000, 1_600_000_000_123}[i%3-1]
			m.Created = time.UnixMilli(want.millis)
		}
		messages = append(messages, m)
		log.samples = append(log.samples, want)
	}
	t.expect("some messages", c.Publish(ctx, log.topic, messages...), nil)
}
