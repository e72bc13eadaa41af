package packed

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/kafka"
)

const testMessageBytesMax = 1 << 20

func alike(count, valueBytes int, change ...func(*packedtest.Record)) []packedtest.Record {
	r := packedtest.Record{Value: packableText(valueBytes), Millis: 1700000000000}
	for _, c := range change {
		c(&r)
	}
	return slices.Repeat([]packedtest.Record{r}, count)
}

// resealed edits a batch, and corrects its checksum.
func resealed(batch []byte, at int, with ...byte) []byte {
	batch = bytes.Clone(batch)
	copy(batch[at:], with)
	binary.BigEndian.PutUint32(batch[17:], crc32.Checksum(batch[21:], crc32.MakeTable(crc32.Castagnoli)))
	return batch
}

func judged(t testing.TB, sent []byte) (entry []byte, v Outcome) {
	t.Helper()
	b, err := kafka.ParseBatch(sent)
	if err != nil {
		t.Fatal(err)
	}
	records, err := Unpack(make([]byte, 0, 4<<20), b.Compression, b.Records)
	if err != nil {
		t.Fatal(err)
	}
	s, v := Judge(&b, records, testMessageBytesMax)
	if v == Pack {
		entry = b.AppendPacked(nil, &s)
	}
	return entry, v
}

func TestJudge(t *testing.T) {
	const zstd, attributesAt, countAt = chunk.CompressionZstd, 21, 57
	ten := packedtest.Batch(zstd, alike(10, 100)...)
	timeless := alike(10, 100)
	timeless[5].Millis = -1
	negativeBase := alike(10, 100)
	negativeBase[0].Millis = -5
	manyHeaders := func(r *packedtest.Record) { // one is repeated, so a message has them twice
		for i := range 100 {
			r.Headers = append(r.Headers, kmsg.Header{Key: fmt.Sprint(i % 99), Value: []byte("v")})
		}
	}
	tombstone := func(r *packedtest.Record) {
		r.Value = nil
		for i := range 16 {
			r.Headers = append(r.Headers, kmsg.Header{Key: fmt.Sprint("ce_", i), Value: []byte("short")})
		}
	}
	for name, row := range map[string]struct {
		batch []byte
		want  Outcome
	}{
		"compressed":               {ten, Pack},
		"not compressed":           {packedtest.Batch(chunk.CompressionNone, alike(10, 100)...), Pack},
		"one short record":         {packedtest.Batch(chunk.CompressionNone, alike(1, 100)...), Small},
		"one that compresses":      {packedtest.Batch(zstd, alike(1, 5000)...), Pack},
		"a megabyte of 100 B":      {packedtest.Batch(zstd, alike(10_000, 100)...), Pack},
		"three megabytes":          {packedtest.Batch(zstd, alike(300, 10_000)...), TooLargeToUnpack},
		"heavy by its records":     {packedtest.Batch(zstd, alike(40_000, 1)...), TooLargeToUnpack},
		"messages over twice that": {packedtest.Batch(zstd, alike(10, 1, manyHeaders)...), TooLargeToUnpack},
		"mostly headers":           {packedtest.Batch(zstd, alike(10, 0, tombstone)...), Pack},
		"a record near the limit":  {packedtest.Batch(zstd, alike(1, testMessageBytesMax-10)...), TooLargeToUnpack},
		"a record without a time":  {packedtest.Batch(zstd, timeless...), NotPortable},
		"a negative base time":     {packedtest.Batch(zstd, negativeBase...), NotPortable},
		"log append time":          {resealed(ten, attributesAt, 0, 8|byte(zstd)), NotPortable},
		"fewer records":            {resealed(resealed(ten, countAt, 0, 0, 0, 11), 23, 0, 0, 0, 10), NotPortable},
		"more records":             {resealed(resealed(ten, countAt, 0, 0, 0, 9), 23, 0, 0, 0, 8), NotPortable},
	} {
		if _, got := judged(t, row.batch); got != row.want {
			t.Errorf("%s: %s, want %s", name, got, row.want)
		}
	}
}

func TestJudge_correctsOnlyTheHighestTime(t *testing.T) {
	const maxTimeAt = 35
	sent := packedtest.Batch(chunk.CompressionLZ4, alike(10, 100)...)
	for _, batch := range [][]byte{sent, resealed(sent, maxTimeAt, bytes.Repeat([]byte{0xff}, 8)...)} {
		entry, _ := judged(t, batch)
		e, err := chunk.ParsePacked(entry)
		var back kafka.Builder
		back.AddPacked(&e)
		if err != nil || !bytes.Equal(back.Buf, sent) {
			t.Errorf("a consumer gets %x (%v), want %x", back.Buf, err, sent)
		}
	}
}

func TestIsUsual(t *testing.T) {
	plain := packableText(200_000)
	of := func(codec chunk.Compression, plain []byte) []byte { return packedtest.Compress(codec, plain) }
	halves := func(codec chunk.Compression) []byte {
		return append(of(codec, plain[:1000]), of(codec, plain[1000:])...)
	}
	edited := func(data []byte, at int, mask byte) []byte {
		data = bytes.Clone(data)
		data[(at+len(data))%len(data)] ^= mask
		return data
	}
	const gzip, snappy, lz4, zst = chunk.CompressionGzip, chunk.CompressionSnappy, chunk.CompressionLZ4, chunk.CompressionZstd
	forms := packedForms(plain)
	xerial := forms[slices.IndexFunc(forms, func(p packedForm) bool { return p.name == "xerial" })].data
	lz4Frame := func(blocks ...string) []byte {
		frame := []byte(lz4Magic + "\x60\x40\x82")
		for _, b := range blocks {
			frame = append(binary.LittleEndian.AppendUint32(frame, uint32(len(b))), b...)
		}
		return append(frame, 0, 0, 0, 0)
	}
	withChecksum, _ := zstd.NewWriter(nil, zstd.WithEncoderCRC(true))
	forms = append(forms,
		packedForm{"gzip in two members", gzip, halves(gzip)},
		packedForm{"gzip behind an empty member", gzip, append(of(gzip, nil), of(gzip, plain)...)},
		packedForm{"gzip before an empty member", gzip, append(of(gzip, plain), of(gzip, nil)...)},
		packedForm{"S2", snappy, []byte("\x0c\x0cabcd\x01\x04\x01\x00")},
		packedForm{"xerial twice", snappy, append(bytes.Clone(xerial), xerial...)},
		packedForm{"xerial of version 0", snappy, edited(xerial, 11, 1)},
		packedForm{"lz4 in two frames", lz4, halves(lz4)},
		packedForm{"lz4 with a wrong checksum", lz4, edited(of(lz4, plain), -1, 1)},
		packedForm{"lz4 with a wrong head", lz4, edited(of(lz4, plain), 6, 1)},
		packedForm{"lz4 by hand", lz4, lz4Frame("\x44abcd\x04\x00\x50vwxyz")},
		packedForm{"lz4 with a late match", lz4, lz4Frame("\x40abcd\x04\x00\x50vwxyz")},
		packedForm{"lz4 with few last literals", lz4, lz4Frame("\x48abcd\x04\x00\x10z")},
		packedForm{"lz4 that refers to an earlier block", lz4, lz4Frame("\x40abcd", "\x04\x04\x00\x50vwxyz")},
		packedForm{"lz4 beyond its block size", lz4, lz4Frame("\x4fabcd\x04\x00" + string(bytes.Repeat([]byte{255}, 300)) + "\x00\x50vwxyz")},
		packedForm{"zstd as a stream", zst, of(zst, plain)},
		packedForm{"zstd of one byte repeated", zst, withChecksum.EncodeAll(make([]byte, 300_000), nil)},
		packedForm{"zstd in two streams", zst, halves(zst)},
		packedForm{"zstd behind a skippable frame", zst, append([]byte("\x50\x2a\x4d\x18\x00\x00\x00\x00"), of(zst, plain)...)},
	)
	usual := []string{"gzip", "snappy", "xerial", "lz4", "lz4 by hand", "zstd", "zstd as a stream", "zstd of one byte repeated"}
	for _, p := range forms {
		records, err := Unpack(make([]byte, 1<<20), p.codec, p.data)
		if err != nil {
			t.Errorf("%s: %v", p.name, err)
		} else if got := isUsual(p.codec, p.data, records); got != slices.Contains(usual, p.name) {
			t.Errorf("%s: usual is %t", p.name, got)
		}
	}
}

// The libraries' own output must be usual at any size, or their batches would be stored unpacked.
func TestIsUsual_whatTheLibrariesWrite(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 60 {
		plain := packableText(1 + random.IntN(1<<random.IntN(18)))
		for i := random.IntN(len(plain)); i < len(plain) && random.IntN(1000) > 0; i++ {
			plain[i] = byte(random.Uint32())
		}
		for _, codec := range packedtest.Codecs {
			if !isUsual(codec, packedtest.Compress(codec, plain), plain) {
				t.Errorf("codec %d, %d bytes", codec, len(plain))
			}
		}
	}
}

func TestCheck(t *testing.T) {
	good := packedtest.Entry(chunk.CompressionGzip, alike(10, 100)...)
	edited := func(at int, b byte) []byte {
		e := bytes.Clone(good)
		e[at] ^= b
		return e
	}
	for name, entry := range map[string][]byte{
		"valid":                   good,
		"a flipped bit":           edited(len(good)-20, 1),
		"another codec":           edited(0, 0x30),
		"another unpacked size":   edited(15, 1),
		"another highest time":    resealed(good, 42, 0xff),
		"damage under a checksum": resealed(good, len(good)-20, 0xff, 0xff),
		"a transaction":           resealed(good, 22, 0x11),
		"a record without a time": packedtest.Entry(chunk.CompressionGzip, alike(10, 100, func(r *packedtest.Record) { r.Millis = -1 })...),
	} {
		c := packedtest.Content(7, 1, chunk.AppendSimple(nil, []byte("m")), entry)
		if err := c.Check(); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if err := Check(&c); errors.Is(err, chunk.ErrEntries) == (name == "valid") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
