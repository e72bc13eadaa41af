package compress

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// ErrBadData means that a sub-batch is damaged, differs from its declared size, or uses an
// unknown compression.
var ErrBadData = errors.New("bad compressed data")

// Packer compresses sub-batches; what it returns is valid until the next call.
type Packer struct {
	plain  []byte
	packed bytes.Buffer
	gzip   *gzip.Writer
	snappy *s2.Writer
	lz4    *lz4.Writer
	zstd   *zstd.Encoder
	frame  []byte // output buffer for zstd
}

// Pack returns the data of a sub-batch and its size when uncompressed.
func (p *Packer) Pack(c chunk.Compression, messages [][]byte) (data []byte, size int, err error) {
	p.plain = p.plain[:0]
	for _, m := range messages {
		p.plain = chunk.AppendSimple(p.plain, m)
	}
	p.packed.Reset()
	switch c {
	case chunk.CompressionNone:
		return p.plain, len(p.plain), nil
	case chunk.CompressionGzip:
		if p.gzip == nil {
			p.gzip = gzip.NewWriter(nil)
		}
		p.gzip.Reset(&p.packed)
		err = writeAll(p.gzip, p.plain)
	case chunk.CompressionSnappy:
		if p.snappy == nil {
			p.snappy = s2.NewWriter(nil, s2.WriterSnappyCompat(), s2.WriterConcurrency(1))
		}
		p.snappy.Reset(&p.packed)
		err = writeAll(p.snappy, p.plain)
	case chunk.CompressionLZ4:
		if p.lz4 == nil {
			p.lz4 = lz4.NewWriter(nil)
		}
		p.lz4.Reset(&p.packed)
		err = writeAll(p.lz4, p.plain)
	case chunk.CompressionZstd:
		if p.zstd == nil {
			p.zstd, err = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
		}
		if err == nil {
			p.frame = p.zstd.EncodeAll(p.plain, p.frame[:0])
			return p.frame, len(p.plain), nil
		}
	default:
		err = fmt.Errorf("%w: compression %d", ErrBadData, c)
	}
	return p.packed.Bytes(), len(p.plain), err
}

func writeAll(w io.WriteCloser, b []byte) error {
	_, err := w.Write(b)
	return errors.Join(err, w.Close())
}

// Unpacker decompresses sub-batches; what it returns is valid until the next call. It stops at the
// declared size, which is itself bounded.
type Unpacker struct {
	plain  []byte
	source bytes.Reader
	gzip   *gzip.Reader
	snappy *s2.Reader
	lz4    *lz4.Reader
	zstd   *zstd.Decoder
}

// Unpack decompresses a sub-batch and checks that it has exactly size bytes.
func (u *Unpacker) Unpack(c chunk.Compression, data []byte, size int) ([]byte, error) {
	if c == chunk.CompressionNone {
		return data, nil
	}
	if size > wire.SubBatchUncompressedMax {
		return nil, fmt.Errorf("%w: claim of %d bytes", ErrBadData, size)
	}
	var err error
	if c == chunk.CompressionZstd {
		err = u.unpackZstd(data, size)
	} else {
		err = u.unpackStream(c, data, size)
	}
	if err != nil {
		*u = Unpacker{} // bad data may have made a decoder grow
		return nil, fmt.Errorf("%w: %w", ErrBadData, err)
	}
	if len(u.plain) != size {
		return nil, fmt.Errorf("%w: other than the %d bytes claimed", ErrBadData, size)
	}
	return u.plain, nil
}

// unpackZstd decodes into the result. A streaming decoder would allocate the window that the frame
// declares, which may be 64 MiB for a few bytes.
func (u *Unpacker) unpackZstd(data []byte, size int) (err error) {
	if u.zstd == nil {
		u.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(wire.SubBatchUncompressedMax), zstd.WithDecodeAllCapLimit(true))
		if err != nil {
			return err
		}
	}
	u.plain, err = u.zstd.DecodeAll(data, slices.Grow(u.plain[:0], size+1))
	return err
}

func (u *Unpacker) unpackStream(c chunk.Compression, data []byte, size int) error {
	u.source.Reset(data)
	r, err := u.reader(c)
	if err != nil {
		return err
	}
	plain := bytes.NewBuffer(u.plain[:0])
	_, err = io.Copy(plain, io.LimitReader(r, int64(size)+1))
	u.plain = plain.Bytes()
	if c == chunk.CompressionLZ4 {
		u.lz4.Reset(nil) // returns its blocks, of up to 4 MiB each, to the library's pool
	}
	return err
}

// snappyBlockBytes is the largest block of the Snappy format.
const snappyBlockBytes = 64 << 10

// reader returns the decompressor of u.source.
func (u *Unpacker) reader(c chunk.Compression) (r io.Reader, err error) {
	switch c {
	case chunk.CompressionGzip:
		if u.gzip == nil {
			u.gzip = new(gzip.Reader)
		}
		return u.gzip, u.gzip.Reset(&u.source)
	case chunk.CompressionSnappy:
		if u.snappy == nil {
			u.snappy = s2.NewReader(nil, s2.ReaderAllocBlock(snappyBlockBytes))
		}
		u.snappy.Reset(&u.source)
		return u.snappy, nil
	case chunk.CompressionLZ4:
		if u.lz4 == nil {
			u.lz4 = lz4.NewReader(nil)
		}
		u.lz4.Reset(&u.source)
		return u.lz4, nil
	}
	return nil, fmt.Errorf("compression %d", c)
}
