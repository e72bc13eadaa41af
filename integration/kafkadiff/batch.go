package kafkadiff

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/klauspost/compress/snappy/xerial"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A batch is a record batch before it is encoded. Its head says what a producer claims, which may be wrong.
type batch struct {
	kmsg.RecordBatch
	records  []kmsg.Record
	codec    int  // an index of codecs
	isFramed bool // for snappy
}

// The bits of a batch's attributes, beside its codec.
const (
	appendTimeBit    = 0x08
	transactionalBit = 0x10
	controlBit       = 0x20
)

// Where a batch's length and its checksum end. Each covers all that follows it.
const lengthEnd, checksumEnd = 12, 21

const snappy, zstd = 2, 4

// codecs are in the order of Kafka's numbers.
var codecs = []struct {
	name string
	kgo.CompressionCodec
}{{"none", kgo.NoCompression()}, {"gzip", kgo.GzipCompression()}, {"snappy", kgo.SnappyCompression()}, {"lz4", kgo.Lz4Compression()}, {"zstd", kgo.ZstdCompression()}}

func (b *batch) String() string {
	text := fmt.Sprintf("%d records, %s", len(b.records), codecs[b.codec].name)
	if b.ProducerID >= 0 {
		text += fmt.Sprintf(", producer %d, epoch %d, sequence %d", b.ProducerID, b.ProducerEpoch, b.FirstSequence)
	}
	return text
}

// setTimes gives all records one timestamp.
func (b *batch) setTimes(millis int64) {
	b.FirstTimestamp = millis
	for i := range b.records {
		b.records[i].TimestampDelta64 = 0
	}
}

// enlarge gives the first record a value of that size.
func (b *batch) enlarge(codec, size int) {
	b.codec = codec
	b.records[0].Value = bytes.Repeat([]byte("x"), size)
}

// claimCodec names a codec in the head, but leaves the records uncompressed.
func (b *batch) claimCodec(number int16) {
	b.codec = 0
	b.Attributes = number
}

func (b *batch) claimCount(count int32) {
	b.NumRecords = count
	b.LastOffsetDelta = count - 1
}

func changeLastByte(encoded []byte) []byte {
	encoded[len(encoded)-1]++
	return encoded
}

func (b *batch) encode() []byte {
	head := b.RecordBatch
	head.Attributes |= int16(b.codec)
	head.MaxTimestamp = head.FirstTimestamp
	for _, r := range b.records {
		r.Length = int32(len(r.AppendTo(nil)) - 1) // without the one byte of the length 0
		head.Records = r.AppendTo(head.Records)
		head.MaxTimestamp = max(head.MaxTimestamp, head.FirstTimestamp+r.TimestampDelta64)
	}
	if b.isFramed {
		head.Records = xerial.Encode(nil, head.Records)
	} else if compressor, _ := kgo.DefaultCompressor(codecs[b.codec].CompressionCodec); compressor != nil { // it has no error for these codecs
		head.Records, _ = compressor.Compress(new(bytes.Buffer), head.Records)
	}
	encoded := head.AppendTo(nil)
	binary.BigEndian.PutUint32(encoded[lengthEnd-4:], uint32(len(encoded)-lengthEnd))
	binary.BigEndian.PutUint32(encoded[checksumEnd-4:], crc32.Checksum(encoded[checksumEnd:], crc32.MakeTable(crc32.Castagnoli)))
	return encoded
}

// oldMessage returns one record in the format of Kafka 0.8.
func oldMessage(value string) []byte {
	const checksumEnd = 16
	encoded := (&kmsg.MessageV0{Value: []byte(value)}).AppendTo(nil)
	binary.BigEndian.PutUint32(encoded[lengthEnd-4:], uint32(len(encoded)-lengthEnd))
	binary.BigEndian.PutUint32(encoded[checksumEnd-4:], crc32.ChecksumIEEE(encoded[checksumEnd:]))
	return encoded
}
