package packed

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/kafka"
)

type packedForm struct {
	name  string
	codec chunk.Compression
	data  []byte
}

// packedForms compresses plain in each way that a client may choose.
func packedForms(plain []byte) []packedForm {
	type writer interface {
		io.WriteCloser
		Reset(io.Writer)
		Flush() error
	}
	streamed := func(w writer, plain []byte) []byte {
		var b bytes.Buffer
		w.Reset(&b)
		_, err := w.Write(plain)
		if err = errors.Join(err, w.Flush(), w.Close()); err != nil {
			panic(err)
		}
		return b.Bytes()
	}
	xerial := []byte("\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01")
	for part := range slices.Chunk(plain, 32<<10) {
		block := s2.EncodeSnappy(nil, part)
		xerial = append(binary.BigEndian.AppendUint32(xerial, uint32(len(block))), block...)
	}
	var blocks bytes.Buffer
	small := lz4.NewWriter(&blocks)
	_ = small.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.BlockChecksumOption(true), lz4.ChecksumOption(false), lz4.SizeOption(uint64(len(plain))))
	_, _ = small.Write(plain)
	_ = small.Close()
	z, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<17))
	wide := streamed(z, plain)
	wide[5] = 20 << 3 // a window of 1 GiB
	half := len(plain) / 2
	return []packedForm{
		{name: "gzip", codec: chunk.CompressionGzip, data: streamed(gzip.NewWriter(nil), plain)},
		{name: "snappy", codec: chunk.CompressionSnappy, data: s2.EncodeSnappy(nil, plain)},
		{name: "xerial", codec: chunk.CompressionSnappy, data: xerial},
		{name: "lz4", codec: chunk.CompressionLZ4, data: streamed(lz4.NewWriter(nil), plain)},
		{name: "lz4 in small blocks", codec: chunk.CompressionLZ4, data: blocks.Bytes()},
		{name: "zstd", codec: chunk.CompressionZstd, data: z.EncodeAll(plain, nil)},
		{name: "zstd without a size", codec: chunk.CompressionZstd, data: wide},
		{name: "zstd in two frames", codec: chunk.CompressionZstd, data: append(streamed(z, plain[:half]), streamed(z, plain[half:])...)},
	}
}

func packableText(size int) (text []byte) {
	for i := 0; len(text) < size; i++ {
		text = fmt.Appendf(text, `{"order":%d}`, i*i)
	}
	return text[:size]
}

func TestUnpack(t *testing.T) {
	noise := make([]byte, 200_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for _, plain := range [][]byte{packableText(10), packableText(3000), packableText(400_000), noise, make([]byte, 300_000)} {
		size := len(plain)
		for _, p := range packedForms(plain) {
			for _, room := range []int{size, size + 1, 3 * size} {
				dst := make([]byte, 1, room)
				if got, err := Unpack(dst, p.codec, p.data); err != nil || !bytes.Equal(got, plain) || &got[0] != &dst[0] {
					t.Errorf("%s, %d bytes into %d: got %d, %v", p.name, size, room, len(got), err)
				}
			}
			for _, room := range []int{0, 1, size / 2, size * 3 / 4, size - 1} {
				if _, err := Unpack(make([]byte, room), p.codec, p.data); !errors.Is(err, kafka.ErrTooLarge) {
					t.Errorf("%s, %d bytes into %d: got %v", p.name, size, room, err)
				}
			}
			for _, damaged := range [][]byte{p.data[:len(p.data)-1], p.data[:len(p.data)/3], slices.Concat(p.data, []byte("and some more"))} {
				if _, err := Unpack(make([]byte, size), p.codec, damaged); !errors.Is(err, kafka.ErrInvalid) {
					t.Errorf("%s, %d of %d packed bytes: got %v", p.name, len(damaged), len(p.data), err)
				}
			}
		}
	}
}

func TestUnpack_lz4BlocksMayReferToEarlierOnes(t *testing.T) {
	const frame = lz4Magic + "\x40\x40\xc0" + "\x04\x00\x00\x80abcd" + "\x09\x00\x00\x00\x04\x04\x00\x50vwxyz" + "\x00\x00\x00\x00"
	if got, err := Unpack(make([]byte, 17), chunk.CompressionLZ4, []byte(frame)); string(got) != "abcdabcdabcdvwxyz" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestUnpack_takesLittleMemoryForAHighlyCompressedBatch(t *testing.T) {
	dst := make([]byte, 256<<10)
	for _, p := range packedForms(make([]byte, 16<<20)) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := Unpack(dst, p.codec, p.data)
		runtime.ReadMemStats(&after)
		if taken := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, kafka.ErrTooLarge) || taken > 1<<20 {
			t.Errorf("%s: took %d bytes, and got %v", p.name, taken, err)
		}
	}
}

// Whole nodes run in virtual time, where a channel from another test's bubble ends the process.
func TestUnpack_decodersOutliveABubble(t *testing.T) {
	forms := packedForms(packableText(100))
	runtime.GC()
	runtime.GC() // the second one empties the pools
	for range 3 {
		synctest.Test(t, func(t *testing.T) {
			for _, p := range forms {
				if _, err := Unpack(make([]byte, 100), p.codec, p.data); err != nil {
					t.Error(p.name, err)
				}
			}
		})
	}
}

func FuzzUnpack(f *testing.F) {
	for _, p := range packedForms(packableText(300)) {
		f.Add(byte(p.codec), p.data, uint16(300))
	}
	ample := make([]byte, 1<<20)
	f.Fuzz(func(t *testing.T, codec byte, data []byte, room uint16) {
		space := make([]byte, int(room)+64)
		got, err := Unpack(space[:0:room], chunk.Compression(codec), data)
		if cap(got) != int(room) || slices.Max(space[room:]) != 0 {
			t.Fatal("it went beyond dst")
		}
		switch want, ampleErr := Unpack(ample, chunk.Compression(codec), data); {
		case ampleErr != nil:
			if err == nil {
				t.Fatalf("only more room gave %v", ampleErr)
			}
		case len(want) > int(room):
			if !errors.Is(err, kafka.ErrTooLarge) {
				t.Fatalf("%d bytes into %d: got %v", len(want), room, err)
			}
		case err != nil || !bytes.Equal(got, want):
			t.Fatalf("got %q, %v, want %q", got, err, want)
		}
	})
}
