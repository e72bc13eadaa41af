// Package packedtest builds Kafka's record batches and packed entries for tests. It encodes them with
// other people's libraries, so that a test does not compare our code with itself.
package packedtest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/segstore/chunk"
)

// Codecs are all that a batch can have.
var Codecs = []chunk.Compression{chunk.CompressionNone, chunk.CompressionGzip, chunk.CompressionSnappy, chunk.CompressionLZ4, chunk.CompressionZstd}

// Record is one record. A nil Key or Value is null.
type Record struct {
	Key, Value []byte
	Headers    []kmsg.Header
	Millis     int64
}

// Batch returns a record batch of at least one record, without a producer id.
func Batch(codec chunk.Compression, records ...Record) []byte {
	return BatchOf(codec, Compress(codec, Records(records...)), records...)
}

// Records returns a batch's records, uncompressed.
func Records(records ...Record) (encoded []byte) {
	var fields []byte
	for i, r := range records {
		one := kmsg.Record{TimestampDelta64: r.Millis - records[0].Millis, OffsetDelta: int32(i), Key: r.Key, Value: r.Value, Headers: r.Headers}
		fields = one.AppendTo(fields[:0])
		encoded = append(binary.AppendVarint(encoded, int64(len(fields)-1)), fields[1:]...) // the length 0 took one byte
	}
	return encoded
}

// BatchOf is Batch for a caller that has compressed the records in its own way.
func BatchOf(codec chunk.Compression, compressed []byte, records ...Record) []byte {
	const lengthEnd, checksumAt, checksumEnd = 12, 17, 21
	b := kmsg.RecordBatch{
		Magic: 2, Attributes: int16(codec), LastOffsetDelta: int32(len(records) - 1), FirstTimestamp: records[0].Millis,
		PartitionLeaderEpoch: -1, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: int32(len(records)), Records: compressed,
	}
	for _, r := range records {
		b.MaxTimestamp = max(b.MaxTimestamp, r.Millis)
	}
	batch := b.AppendTo(nil)
	binary.BigEndian.PutUint32(batch[lengthEnd-4:], uint32(len(batch)-lengthEnd))
	binary.BigEndian.PutUint32(batch[checksumAt:], crc32.Checksum(batch[checksumEnd:], crc32.MakeTable(crc32.Castagnoli)))
	return batch
}

// Entry returns the packed entry of Batch, whether or not the Kafka port would pack that.
func Entry(codec chunk.Compression, records ...Record) []byte {
	plain := Records(records...)
	entry := BatchOf(codec, Compress(codec, plain), records...)
	chunk.PutPackedHead(entry, codec, len(records), len(plain))
	return entry
}

// Content returns a chunk's content. Each of the entries is one packed or simple entry.
func Content(base chunk.Offset, timestamp chunk.Timestamp, entries ...[]byte) chunk.Content {
	c := chunk.Content{BaseOffset: base, Timestamp: timestamp, Entries: uint16(len(entries)), Data: bytes.Join(entries, nil)}
	for _, raw := range entries {
		e, err := chunk.ParsePacked(raw)
		if err != nil {
			e, _ = chunk.ParseEntry(raw)
		}
		c.Records += e.Records
	}
	return c
}

// zstdEncoders are pooled, because a new one takes megabytes. An encoder has a channel, which must
// not belong to a synctest bubble, so only its streaming methods are used.
var zstdEncoders = sync.Pool{New: func() any {
	e, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(1<<17))
	return e
}}

// Compress compresses records as franz-go does.
func Compress(codec chunk.Compression, plain []byte) []byte {
	var b bytes.Buffer
	var w io.WriteCloser
	switch codec {
	case chunk.CompressionGzip:
		w, _ = gzip.NewWriterLevel(&b, gzip.BestSpeed)
	case chunk.CompressionSnappy:
		return s2.EncodeSnappy(nil, plain)
	case chunk.CompressionLZ4:
		w = lz4.NewWriter(&b)
	case chunk.CompressionZstd:
		e := zstdEncoders.Get().(*zstd.Encoder)
		defer zstdEncoders.Put(e)
		e.Reset(&b)
		w = e
	default:
		return plain
	}
	_, err := w.Write(plain)
	if err = errors.Join(err, w.Close()); err != nil {
		panic(err) // a bytes.Buffer can't fail
	}
	return b.Bytes()
}
