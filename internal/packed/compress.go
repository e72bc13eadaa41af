package packed

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/millrace/millrace/segstore/chunk"
)

// Compress appends a batch's records in a form that all of Kafka's clients read. Any goroutine may call it.
//
// A size limit must keep at least the records that it keeps on Kafka, so the result should be no larger than the
// producer's. Compress therefore tries the codec's levels from the fastest on, until one needs at most bytesWanted. If
// none does, it takes the last.
//
// Beside dst, it takes a pooled encoder of up to 2 MiB, or 20 MiB for zstd.
func Compress(dst []byte, codec chunk.Compression, records []byte, bytesWanted int) []byte {
	start := len(dst)
	for _, level := range levels[codec] {
		if dst = level(dst[:start], records); len(dst)-start <= bytesWanted {
			break
		}
	}
	return dst
}

// CompressedBytesMax bounds what Compress appends. Snappy's bound is the highest.
func CompressedBytesMax(recordBytes int) int { return 64 + recordBytes + recordBytes/6 }

// A level appends compressed records.
type level func(dst, records []byte) []byte

var levels = [...][]level{
	chunk.CompressionNone:   {func(dst, records []byte) []byte { return append(dst, records...) }},
	chunk.CompressionGzip:   {gzipLevel(6), gzipLevel(8)},
	chunk.CompressionSnappy: {snappyLevel(s2.EncodeSnappy), snappyLevel(s2.EncodeSnappyBetter)},
	chunk.CompressionLZ4:    {lz4Level(lz4.Fast), lz4Level(lz4.Level1)},
	chunk.CompressionZstd:   {zstdLevel(zstd.SpeedDefault), zstdLevel(zstd.SpeedBetterCompression)},
}

// snappyLevel writes one block, as librdkafka does.
func snappyLevel(encode func(dst, src []byte) []byte) level {
	return func(dst, records []byte) []byte {
		dst = slices.Grow(dst, s2.MaxEncodedLen(len(records)))
		return append(dst, encode(dst[len(dst):cap(dst)], records)...)
	}
}

func gzipLevel(n int) level {
	create := func() *gzip.Writer {
		w, _ := gzip.NewWriterLevel(nil, n) // only a wrong level fails
		return w
	}
	return streamedLevel(create, func(w *gzip.Writer, to io.Writer, _ int) { w.Reset(to) })
}

// lz4Level writes blocks of 256 KiB. Smaller ones compress worse, and Java's readers allocate two for each batch.
func lz4Level(n lz4.CompressionLevel) level {
	create := func() *lz4.Writer {
		w := lz4.NewWriter(nil)
		_ = w.Apply(lz4.CompressionLevelOption(n), lz4.BlockSizeOption(lz4.Block256Kb), lz4.ChecksumOption(false)) // only wrong options fail
		return w
	}
	return streamedLevel(create, func(w *lz4.Writer, to io.Writer, _ int) { w.Reset(to) })
}

// zstdLevel states the size in the frame, or Python's clients would read at most 1 MiB. It avoids EncodeAll, whose
// channel would belong to the synctest bubble of its first caller.
func zstdLevel(n zstd.EncoderLevel) level {
	create := func() *zstd.Encoder {
		w, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(n), zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false), zstd.WithWindowSize(chunk.PackedWeightMax))
		return w
	}
	return streamedLevel(create, func(w *zstd.Encoder, to io.Writer, size int) { w.ResetContentSize(to, int64(size)) })
}

// streamedLevel pools a library's writers.
func streamedLevel[W io.WriteCloser](create func() W, reset func(w W, to io.Writer, size int)) level {
	type encoder struct {
		writer W
		output bytes.Buffer
	}
	pool := &sync.Pool{New: func() any { return &encoder{writer: create()} }}
	return func(dst, records []byte) []byte {
		e := pool.Get().(*encoder)
		defer pool.Put(e)
		e.output = *bytes.NewBuffer(dst)
		reset(e.writer, &e.output, len(records))
		_, err := e.writer.Write(records)
		if err = errors.Join(err, e.writer.Close()); err != nil {
			panic(err) // a bytes.Buffer can't fail
		}
		dst = e.output.Bytes()
		e.output = bytes.Buffer{} // the pool must not keep the batch alive
		return dst
	}
}
