package kafka

import (
	"maps"
	"math"
	"slices"
	"testing"
)

func TestConversions_allocateNothing(t *testing.T) {
	batch := encode(0, slices.Collect(maps.Values(samples))...)
	messages := seedMessages(t)
	var data []byte
	var ends []uint32
	var err error
	allocations := testing.AllocsPerRun(5, func() {
		parsed, _ := ParseBatch(batch)
		data, ends, err = parsed.AppendEntries(data[:0], ends[:0], parsed.Records, math.MaxInt)
		data = build(data, messages)
	})
	if allocations > 0 || err != nil || len(ends) != len(samples) {
		t.Errorf("%v allocations for %d records, %v", allocations, len(ends), err)
	}
}

func build(buf []byte, messages [][]byte) []byte {
	b := Builder{Buf: buf[:0]}
	for i, m := range messages {
		b.Add(uint64(i), storedAt, m)
	}
	b.Finish()
	return b.Buf
}

// Each operation is one record of 100 bytes.
func BenchmarkConversions(b *testing.B) {
	const count = 100
	run := func(name string, key []byte, headers []header) {
		batch := encode(0, slices.Repeat([]sample{{millis: storedAt, key: key, value: make([]byte, 100), headers: headers}}, count)...)
		messages, _ := produce(b, batch, math.MaxInt)
		var data []byte
		var ends []uint32
		b.Run("in/"+name, func(b *testing.B) {
			for i := 0; i < b.N; i += count {
				parsed, _ := ParseBatch(batch)
				size, _ := parsed.BytesMax(parsed.Records)
				data = slices.Grow(data[:0], size)
				data, ends, _ = parsed.AppendEntries(data, ends[:0], parsed.Records, math.MaxInt)
			}
		})
		b.Run("out/"+name, func(b *testing.B) {
			for i := 0; i < b.N; i += count {
				data = build(data, messages)
			}
		})
	}
	run("value", nil, nil)
	run("key", []byte("customer-1234"), nil)
	run("headers", []byte("customer-1234"), pairs("type", "order", "region", "eu", "trace", "4bf92f3577b34da6"))
}
