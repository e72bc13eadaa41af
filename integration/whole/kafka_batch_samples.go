package whole

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file makes up the records of the trials.

// noise is neither text, nor can a codec shrink it.
func noise(size int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(rand.Uint32())
	}
	return b
}

func letters(size int) []byte { return bytes.Repeat([]byte{'a' + byte(rand.IntN(26))}, size) }

// plainSamples differ from all others, and have values of that size.
func plainSamples(count, valueBytes int) (samples []sample) {
	for range count {
		samples = append(samples, sample{key: noise(8), value: letters(valueBytes), millis: time.Now().UnixMilli()})
	}
	return samples
}

// edgeSizes lie around the lengths at which a varint or an AMQP value gets wider.
var edgeSizes = []int{0, 1, 2, 55, 56, 57, 63, 64, 65, 127, 128, 235, 236, 237, 238, 239, 254, 255, 256, 257}

func anyBytes() []byte {
	size := edgeSizes[rand.IntN(len(edgeSizes))]
	switch rand.IntN(8) {
	case 0:
		return nil
	case 1:
		return []byte{}
	case 2, 3:
		return noise(size)
	case 4:
		return letters(rand.IntN(300))
	}
	return letters(size)
}

func anyMillis() int64 {
	now := time.Now().UnixMilli()
	return []int64{0, 1, now, now, now - rand.Int64N(1000), now + rand.Int64N(1000), now - 1<<33, rand.Int64N(now)}[rand.IntN(8)]
}

// headerNames repeat within a record. Some have a meaning for other ports, and one is no UTF-8.
var headerNames = []string{"a", "b", "A", "trace-id", "", "größe", "\xff\xfe", "x-custom", "x-routing-key", "x-kafka-null", "x-kafka-headers", string(letters(256))}

func anySample() sample {
	s := sample{key: anyBytes(), value: anyBytes(), millis: anyMillis()}
	for range max(rand.IntN(9)-3, 0) {
		s.headers = append(s.headers, kmsg.Header{Key: headerNames[rand.IntN(len(headerNames))], Value: anyBytes()})
	}
	return s
}

func anySamples(count int) (samples []sample) {
	for range count {
		samples = append(samples, anySample())
	}
	return samples
}

func numberedHeaders(count int) (headers []kmsg.Header) {
	for i := range count {
		headers = append(headers, kmsg.Header{Key: fmt.Sprint("h", i), Value: fmt.Append(nil, i)})
	}
	return headers
}

// edgeSamples has each mix of null, empty and other fields, and the sizes that chance would rarely give.
func edgeSamples() (samples []sample) {
	fields := [][]byte{nil, {}, []byte("text"), {0xff, 0}}
	lists := [][]kmsg.Header{
		nil, {{Key: "null"}}, {{Key: "empty", Value: []byte{}}},
		{{Key: "z", Value: []byte("1")}, {Key: "a", Value: []byte{0xff}}},
		{{Key: "twice", Value: []byte("1")}, {Key: "between"}, {Key: "twice", Value: []byte("2")}},
		{{Key: "twice", Value: []byte("1")}, {Key: "twice"}},
		{{Key: "x-stream-filter-value", Value: []byte("eu")}},
	}
	for _, key := range fields {
		for _, value := range fields {
			for _, headers := range lists {
				samples = append(samples, sample{key: key, value: value, headers: headers, millis: anyMillis()})
			}
		}
	}
	for _, count := range []int{63, 64, 127, 128, 129, 200} {
		samples = append(samples, sample{value: letters(1), headers: numberedHeaders(count), millis: anyMillis()})
	}
	for _, size := range append([]int{8191, 8192, 1 << 16}, edgeSizes...) {
		samples = append(samples, sample{key: letters(size), value: letters(3), millis: anyMillis()}, sample{value: noise(size), millis: anyMillis()},
			sample{value: letters(3), headers: []kmsg.Header{{Key: "long", Value: letters(size)}}, millis: anyMillis()})
	}
	const likeAMQP = "\x00\x53\x75\xa0\x01x"
	return append(samples, sample{value: []byte(likeAMQP), millis: anyMillis()})
}
