package packed

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/kafka"
)

// orders are records of JSON, which compress about as well as real ones. Their times are out of order.
func orders(count int) []packedtest.Record {
	random := rand.New(rand.NewPCG(1, 2))
	records := make([]packedtest.Record, count)
	for i := range records {
		value := fmt.Appendf(nil, `{"order":%d,"customer":"customer-%d","status":"%s","currency":"EUR","total":%d,"warehouse":"rotterdam-%d","items":[{"sku":"SKU-%d","quantity":%d}]}`,
			i, random.IntN(5000), []string{"placed", "paid", "shipped"}[random.IntN(3)], random.IntN(1000), random.IntN(4), random.IntN(300), random.IntN(5))
		records[i] = packedtest.Record{Value: value, Millis: 1700000000000 + random.Int64N(100)}
		if i%2 == 0 {
			records[i].Key = fmt.Append(nil, random.IntN(100))
			records[i].Headers = []kmsg.Header{{Key: "region", Value: []byte("eu")}}
		}
	}
	return records
}

func repackerOf(t testing.TB, sent []byte, codec chunk.Compression) *Repacker {
	t.Helper()
	b, err := kafka.ParseBatch(sent)
	if err != nil {
		t.Fatal(err)
	}
	records, err := Unpack(make([]byte, 0, 8<<20), b.Compression, b.Records)
	if err != nil {
		t.Fatal(err)
	}
	return &Repacker{Batch: &b, Records: records, Codec: codec, MessageBytesMax: testMessageBytesMax}
}

// repack checks that the entries are valid, portable and within their memory, and that they give the batch's messages.
func repack(t *testing.T, r *Repacker) (pieces []kafka.Batch, dataBytes int, _ Outcome) {
	t.Helper()
	spaceBytes, bytesMax := r.Memory()
	space := make([]byte, 0, spaceBytes)
	data, ends, outcome := r.Append(nil, nil, space)
	if outcome != Repack {
		return nil, 0, outcome
	}
	var messages []byte
	start := uint32(0)
	for _, end := range ends {
		c := packedtest.Content(0, 0, data[start:end])
		if err := Check(&c); err != nil || !c.Packed() {
			t.Fatalf("piece %d: %v", len(pieces), err)
		}
		piece, _ := kafka.ParseBatch(data[start:end])
		records, _ := Unpack(make([]byte, 0, spaceBytes), r.Codec, piece.Records)
		if piece.Compression != r.Codec || len(records) == 0 || !isUsual(r.Codec, piece.Records, records) {
			t.Fatalf("piece %d has the codec %d, is too large, or is not portable", len(pieces), piece.Compression)
		}
		plain, err := Plain(nil, &c)
		if err != nil {
			t.Fatal(err)
		}
		messages = append(messages, plain.Data...)
		pieces = append(pieces, piece)
		start = end
	}
	want, _, err := r.Batch.AppendEntries(nil, nil, r.Records, r.MessageBytesMax)
	if err != nil || !bytes.Equal(messages, want) || len(data) > bytesMax {
		t.Fatalf("the pieces have other messages than the batch, or %d of at most %d bytes: %v", len(data), bytesMax, err)
	}
	return pieces, len(data), outcome
}

func TestRepack_cutsAHeavyBatch(t *testing.T) {
	const producerAt, firstSequence = 43, math.MaxInt32 - 10
	producer := binary.BigEndian.AppendUint32([]byte{0, 0, 0, 0, 0, 0, 0, 7, 0, 1}, firstSequence)
	records := orders(12_000)
	for _, codec := range packedtest.Codecs {
		sent := resealed(packedtest.Batch(codec, records...), producerAt, producer...)
		pieces, size, outcome := repack(t, repackerOf(t, sent, codec))
		if len(pieces) != 2 || size > len(sent) {
			t.Fatalf("codec %d: %s, in %d pieces with %d bytes; the producer's had %d", codec, outcome, len(pieces), size, len(sent))
		}
		if p := pieces[1]; p.ProducerID != 7 || p.ProducerEpoch != 1 || int(p.Sequence) != pieces[0].Count-11 {
			t.Errorf("codec %d: after %d records comes %d/%d/%d", codec, pieces[0].Count, p.ProducerID, p.ProducerEpoch, p.Sequence)
		}
	}
}

func TestRepack(t *testing.T) {
	const gzip, zstd, attributesAt, countAt = chunk.CompressionGzip, chunk.CompressionZstd, 21, 57
	few := orders(50)
	ten := packedtest.Batch(zstd, few[:10]...)
	plain := packedtest.Records(few...)
	twoFrames := append(packedtest.Compress(zstd, plain[:100]), packedtest.Compress(zstd, plain[100:])...)
	timeless := orders(10)
	timeless[5].Millis = -1
	farApart := orders(1000)
	farApart[999].Millis = math.MaxInt64
	for name, row := range map[string]struct {
		batch []byte
		codec chunk.Compression
		want  Outcome
	}{
		"two frames":              {packedtest.BatchOf(zstd, twoFrames, few...), zstd, Repack},
		"log append time":         {resealed(ten, attributesAt, 0, 8|byte(zstd)), zstd, Repack},
		"another codec":           {ten, gzip, Repack},
		"times far apart":         {packedtest.Batch(zstd, farApart...), gzip, Repack},
		"null keys and values":    {packedtest.Batch(zstd, make([]packedtest.Record, 70_000)...), zstd, Repack},
		"one that compresses":     {packedtest.Batch(chunk.CompressionNone, alike(1, 5000)...), gzip, Repack},
		"one short record":        {packedtest.Batch(chunk.CompressionNone, alike(1, 20)...), gzip, Small},
		"a record near the limit": {packedtest.Batch(zstd, alike(1, testMessageBytesMax-10)...), zstd, TooLargeToUnpack},
		"a record above a piece":  {packedtest.Batch(zstd, alike(1, chunk.PackedWeightMax)...), zstd, TooLargeToUnpack},
		"a record without a time": {packedtest.Batch(zstd, timeless...), zstd, NotPortable},
		"fewer records":           {resealed(resealed(ten, countAt, 0, 0, 0, 11), 23, 0, 0, 0, 10), zstd, TooLargeToUnpack},
		"more records":            {resealed(resealed(ten, countAt, 0, 0, 0, 9), 23, 0, 0, 0, 8), zstd, TooLargeToUnpack},
	} {
		if _, _, got := repack(t, repackerOf(t, row.batch, row.codec)); got != row.want {
			t.Errorf("%s: %s, want %s", name, got, row.want)
		}
	}
}

// lz4WithChecksums writes a frame as aiokafka does.
func lz4WithChecksums(records []byte) []byte {
	var frame bytes.Buffer
	w := lz4.NewWriter(&frame)
	_ = w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.BlockChecksumOption(true), lz4.SizeOption(uint64(len(records))), lz4.CompressionLevelOption(lz4.Level9))
	_, _ = w.Write(records) // the options are valid, and a buffer can't fail
	_ = w.Close()
	return frame.Bytes()
}

func TestRepack_keepsTheBlocksOfLZ4(t *testing.T) {
	records := orders(1000)
	plain := packedtest.Records(records...)
	sent := packedtest.BatchOf(chunk.CompressionLZ4, lz4WithChecksums(plain), records...)
	const sizeBytes, checksumBytes, blocks = 8, 4, 3
	if _, size, _ := repack(t, repackerOf(t, sent, chunk.CompressionLZ4)); size != len(sent)-sizeBytes-(blocks+1)*checksumBytes {
		t.Errorf("%d bytes became %d", len(sent), size)
	}
	twoFrames := append(lz4WithChecksums(plain[:100]), lz4WithChecksums(plain[100:])...)
	if _, _, outcome := repack(t, repackerOf(t, packedtest.BatchOf(chunk.CompressionLZ4, twoFrames, records...), chunk.CompressionLZ4)); outcome != Repack {
		t.Errorf("two frames: %s", outcome)
	}
}

func FuzzRepack_lz4(f *testing.F) {
	f.Add(lz4WithChecksums(packedtest.Records(orders(5)...)))
	f.Fuzz(func(t *testing.T, frame []byte) {
		b, _ := kafka.ParseBatch(packedtest.BatchOf(chunk.CompressionLZ4, frame, orders(5)...))
		if records, err := Unpack(make([]byte, 0, 1<<16), b.Compression, frame); err == nil {
			repack(t, &Repacker{Batch: &b, Records: records, Codec: b.Compression, MessageBytesMax: testMessageBytesMax})
		}
	})
}

func FuzzRepack_records(f *testing.F) {
	f.Add(packedtest.Records(orders(20)...), uint8(20), int64(1700000000000), uint8(chunk.CompressionLZ4))
	f.Add(packedtest.Records(alike(3, 500)...), uint8(3), int64(-1), uint8(chunk.CompressionSnappy))
	f.Fuzz(func(t *testing.T, records []byte, count uint8, baseMillis int64, codec uint8) {
		sent := packedtest.BatchOf(chunk.CompressionNone, records, append([]packedtest.Record{{Millis: baseMillis}}, make([]packedtest.Record, max(count, 1)-1)...)...)
		b, err := kafka.ParseBatch(sent)
		if err != nil {
			t.Skip()
		}
		repack(t, &Repacker{Batch: &b, Records: records, Codec: chunk.Compression(codec % 5), MessageBytesMax: testMessageBytesMax})
	})
}

// The rates are those of the uncompressed records. "library" is one of the codec's levels by itself.
func BenchmarkRepack(b *testing.B) {
	records := orders(30_000)
	for codec, name := range []string{"none", "gzip", "snappy", "lz4", "zstd"} {
		r := repackerOf(b, packedtest.Batch(chunk.Compression(codec), records...), chunk.Compression(codec))
		spaceBytes, dataBytes := r.Memory()
		space := make([]byte, 0, spaceBytes)
		data := make([]byte, 0, dataBytes)
		run := func(name string, compress func() []byte) {
			b.Run(name, func(b *testing.B) {
				b.SetBytes(int64(len(r.Records)))
				for b.Loop() {
					data = compress()
				}
				b.ReportMetric(float64(len(r.Records))/float64(len(data)), "ratio")
			})
		}
		run(name+"/repack", func() []byte {
			data, _, _ = r.Append(data[:0], nil, space)
			return data
		})
		for i, level := range levels[codec] {
			run(fmt.Sprint(name, "/library-", i+1), func() []byte { return level(data[:0], r.Records) })
		}
	}
}
