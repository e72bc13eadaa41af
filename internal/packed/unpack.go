package packed

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/kafka"
)

// errUnpackFull is how each codec says that the records exceed cap(dst).
var errUnpackFull = errors.New("the buffer is full")

// Unpack decompresses a batch's records into dst[:0], and never grows it. It returns
// kafka.ErrTooLarge as soon as they exceed cap(dst), and kafka.ErrInvalid for damaged data.
// Any goroutine may call it.
//
// No size that the data declares causes an allocation. Beside dst, snappy and lz4 take no memory,
// gzip takes a pooled decoder of about 50 KiB, and zstd one of less than 1 MiB. But zstd's library
// may append the block that overflows dst before it notices. A call that fails in this way leaves
// one copy for the garbage collector, of 1.25 to 2.5 times cap(dst) and a block of 128 KiB.
func Unpack(dst []byte, codec chunk.Compression, data []byte) ([]byte, error) {
	var records []byte
	var err error
	switch dst = dst[:0]; codec {
	case chunk.CompressionNone:
		records, err = unpackPlain(dst, data)
	case chunk.CompressionGzip:
		records, err = unpackGzip(dst, data)
	case chunk.CompressionSnappy:
		records, err = unpackSnappy(dst, data)
	case chunk.CompressionLZ4:
		records, err = unpackLZ4(dst, data)
	case chunk.CompressionZstd:
		records, err = unpackZstd(dst, data)
	default:
		err = fmt.Errorf("compression %d is unknown", codec)
	}
	switch {
	case errors.Is(err, errUnpackFull):
		return dst, fmt.Errorf("%w: the batch has more than %d bytes when uncompressed; lower the producer's batch.size", kafka.ErrTooLarge, cap(dst))
	case err != nil:
		return dst, fmt.Errorf("%w: its records can't be decompressed (%w); try another compression.type", kafka.ErrInvalid, err)
	}
	return records, nil
}

// unpackPlain appends data if it fits.
func unpackPlain(dst, data []byte) ([]byte, error) {
	if len(data) > cap(dst)-len(dst) {
		return nil, errUnpackFull
	}
	return append(dst, data...), nil
}

type gzipDecoder struct {
	source bytes.Reader
	reader gzip.Reader
	beyond [1]byte // takes the first byte that dst has no room for
}

var gzipDecoders = sync.Pool{New: func() any { return new(gzipDecoder) }}

func unpackGzip(dst, data []byte) ([]byte, error) {
	d := gzipDecoders.Get().(*gzipDecoder)
	defer gzipDecoders.Put(d)
	d.source.Reset(data)
	defer d.source.Reset(nil) // the pool must not keep the request alive
	if err := d.reader.Reset(&d.source); err != nil {
		return nil, err
	}
	for {
		room := dst[len(dst):cap(dst)]
		if len(room) == 0 {
			room = d.beyond[:]
		}
		n, err := d.reader.Read(room)
		if n > cap(dst)-len(dst) {
			return nil, errUnpackFull
		}
		dst = dst[:len(dst)+n]
		switch {
		case errors.Is(err, io.EOF):
			return dst, nil
		case err != nil:
			return nil, err
		}
	}
}

// librdkafka and franz-go send one block of snappy. Java sends the framing of its library, xerial:
//
//	| magic, 8 bytes | version u32 | oldest version u32 | length u32 | block | length u32 | block | …
const (
	xerialMagic     = "\x82SNAPPY\x00"
	xerialHeadBytes = 16
	// snappyRatioMax is above what the format can reach, which is 64 bytes from three.
	snappyRatioMax = 22
)

func unpackSnappy(dst, data []byte) (_ []byte, err error) {
	if !bytes.HasPrefix(data, []byte(xerialMagic)) {
		return unpackSnappyBlock(dst, data)
	}
	for len(data) > 0 && err == nil {
		switch {
		case len(data) >= xerialHeadBytes && bytes.HasPrefix(data, []byte(xerialMagic)):
			data = data[xerialHeadBytes:]
		case len(data) < 4 || int64(binary.BigEndian.Uint32(data)) > int64(len(data)-4):
			err = io.ErrUnexpectedEOF
		default:
			end := 4 + int(binary.BigEndian.Uint32(data))
			dst, err = unpackSnappyBlock(dst, data[4:end])
			data = data[end:]
		}
	}
	return dst, err
}

func unpackSnappyBlock(dst, block []byte) ([]byte, error) {
	size, err := s2.DecodedLen(block)
	switch {
	case err != nil:
		return nil, err
	case size/snappyRatioMax > len(block): // the caller must not reserve more for a false size
		return nil, s2.ErrCorrupt
	case size > cap(dst)-len(dst):
		return nil, errUnpackFull
	}
	end := len(dst) + size
	_, err = s2.Decode(dst[len(dst):end], block)
	return dst[:end], err
}

// zstdWindowBytesMax is the largest window that the reference encoder declares. It costs nothing,
// because DecodeAll uses its output as the window.
const zstdWindowBytesMax = 1 << 31

// zstdBlockBytesMax is the most that one block can hold.
const zstdBlockBytesMax = 128 << 10

// zstdDecoder is a pool itself, with one decoder for each processor. They get their buffers at their
// first use. It is created at the start because it has a channel, which would otherwise belong to
// the synctest bubble of its first caller. Only wrong options can make NewReader fail.
var zstdDecoder, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxWindow(zstdWindowBytesMax))

func unpackZstd(dst, data []byte) ([]byte, error) {
	records, err := zstdDecoder.DecodeAll(data, dst)
	if err == nil {
		return unpackPlain(dst, records) // they are in place already, unless the library has moved them
	}
	// If a frame states no size, the library's assembly code reports a full buffer as an oversized block.
	ranOut := cap(dst)-len(records) < zstdBlockBytesMax && strings.Contains(err.Error(), "bigger than max block size")
	if ranOut || errors.Is(err, zstd.ErrDecoderSizeExceeded) {
		return nil, errUnpackFull
	}
	return nil, err
}
