package whole

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file writes and reads record batches. It shares no code with the port, so that one mistake can't hide another.

// sample is the content of a record. Null differs from empty in each field.
type sample struct {
	key, value []byte
	headers    []kmsg.Header
	millis     int64
}

func (s sample) equal(other sample) bool {
	same := func(x, y []byte) bool { return bytes.Equal(x, y) && (x == nil) == (y == nil) }
	sameHeader := func(x, y kmsg.Header) bool { return x.Key == y.Key && same(x.Value, y.Value) }
	return same(s.key, other.key) && same(s.value, other.value) && s.millis == other.millis && slices.EqualFunc(s.headers, other.headers, sameHeader)
}

func (s sample) String() string {
	show := func(b []byte) string {
		if b == nil {
			return "null"
		}
		return fmt.Sprintf("%.24q (%d bytes)", b, len(b))
	}
	text := fmt.Sprintf("key %s, value %s, time %d, %d headers", show(s.key), show(s.value), s.millis, len(s.headers))
	for _, h := range s.headers[:min(len(s.headers), 8)] {
		text += fmt.Sprintf(", %.24q=%s", h.Key, show(h.Value))
	}
	return text
}

func (s sample) appendTo(dst []byte, offsetDelta int, baseMillis int64) []byte {
	r := kmsg.Record{TimestampDelta64: s.millis - baseMillis, OffsetDelta: int32(offsetDelta), Key: s.key, Value: s.value, Headers: s.headers}
	fields := r.AppendTo(nil)[1:] // without the length, which is 0
	return append(binary.AppendVarint(dst, int64(len(fields))), fields...)
}

// newBatch returns an uncompressed batch of a producer that is not idempotent.
func newBatch(samples []sample) *kmsg.RecordBatch {
	b := &kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
		NumRecords: int32(len(samples)), LastOffsetDelta: int32(len(samples) - 1), FirstTimestamp: samples[0].millis, MaxTimestamp: samples[0].millis,
	}
	for i, s := range samples {
		b.Records = s.appendTo(b.Records, i, b.FirstTimestamp)
		b.MaxTimestamp = max(b.MaxTimestamp, s.millis)
	}
	return b
}

// sequence is where a batch of an idempotent producer begins.
type sequence struct {
	producer int64
	epoch    int16
	number   int32
}

func (s sequence) plus(records int) sequence {
	s.number += int32(records)
	return s
}

func (s sequence) nextEpoch() sequence { return sequence{producer: s.producer, epoch: s.epoch + 1} }

func (s sequence) batch(samples []sample) *kmsg.RecordBatch {
	b := newBatch(samples)
	b.ProducerID = s.producer
	b.ProducerEpoch = s.epoch
	b.FirstSequence = s.number
	return b
}

// seal encodes a batch with its length and checksum.
func seal(b *kmsg.RecordBatch) []byte {
	const lengthAt, afterLength, checksumAt, afterChecksum = 8, 12, 17, 21
	data := b.AppendTo(nil)
	binary.BigEndian.PutUint32(data[lengthAt:], uint32(len(data)-afterLength))
	binary.BigEndian.PutUint32(data[checksumAt:], crc32.Checksum(data[afterChecksum:], crc32.MakeTable(crc32.Castagnoli)))
	return data
}

// fetchedRecord is a record of an answer.
type fetchedRecord struct {
	sample
	offset int64
}

// fetchedBatch is a batch of an answer.
type fetchedBatch struct {
	records []fetchedRecord
	codec   int16
}

// readBatches fails unless each batch is exactly what its records encode to. That covers each field of its head.
// Only a packed batch may be compressed, or have a producer id.
func readBatches(data []byte, mayBePacked bool) (batches []fetchedBatch, _ error) {
	for len(data) > 0 {
		var b kmsg.RecordBatch
		if err := b.ReadFrom(data); err != nil {
			return nil, fmt.Errorf("a batch is truncated: %w", err)
		}
		plain := b
		codec := b.Attributes & codecBits
		var err error
		if plain.Records, err = decompressor.Decompress(b.Records, kgo.CompressionCodecType(codec)); err != nil {
			return nil, fmt.Errorf("the batch at offset %d can't be decompressed: %w", b.FirstOffset, err)
		}
		samples, err := readSamples(&plain)
		if err != nil {
			return nil, err
		}
		want := newBatch(samples)
		if mayBePacked && bytes.Equal(want.Records, plain.Records) {
			want = sequence{producer: b.ProducerID, epoch: b.ProducerEpoch, number: b.FirstSequence}.batch(samples)
			want.Attributes = codec
			want.Records = b.Records
		}
		want.FirstOffset = b.FirstOffset
		var found bool
		if data, found = bytes.CutPrefix(data, seal(want)); !found {
			b.Records = nil
			return nil, fmt.Errorf("this head does not fit its %d records, or their deltas are wrong: %+v", len(samples), b)
		}
		got := fetchedBatch{codec: codec}
		for i, s := range samples {
			got.records = append(got.records, fetchedRecord{sample: s, offset: b.FirstOffset + int64(i)})
		}
		batches = append(batches, got)
	}
	return batches, nil
}

func readSamples(b *kmsg.RecordBatch) (samples []sample, _ error) {
	for rest := b.Records; len(rest) > 0; {
		var r kmsg.Record
		length, lengthBytes := binary.Varint(rest)
		end := lengthBytes + int(length)
		if length <= 0 || end > len(rest) || r.ReadFrom(rest[:end]) != nil {
			return nil, fmt.Errorf("the record at offset %d is malformed", b.FirstOffset+int64(len(samples)))
		}
		samples = append(samples, sample{key: r.Key, value: r.Value, headers: r.Headers, millis: b.FirstTimestamp + r.TimestampDelta64})
		rest = rest[end:]
	}
	if len(samples) == 0 {
		return nil, errors.New("a batch has no records")
	}
	return samples, nil
}
