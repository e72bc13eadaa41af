package whole

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// framing is one way in which some client compresses a batch. franz-go has only one for each codec.
type framing struct {
	name     string
	codec    int16
	compress func(records []byte) []byte
}

const (
	gzipCodec = 1 + iota
	snappyCodec
	lz4Codec
	zstdCodec

	codecBits = 7 // of a batch's attributes
)

// decompressor serves all clients. franz-go's own would close its zstd decoders in finalizers, which run in real time
// and so must not touch a channel of the virtual one.
var decompressor = lastingDecompressor{others: kgo.DefaultDecompressor(), zstd: sync.OnceValue(func() *zstd.Decoder {
	d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1)) // the option is valid
	return d
})}

type lastingDecompressor struct {
	others kgo.Decompressor
	zstd   func() *zstd.Decoder
}

func (d lastingDecompressor) Decompress(data []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if codec == kgo.CodecZstd {
		return d.zstd().DecodeAll(data, nil)
	}
	return d.others.Decompress(data, codec)
}

var framings = []framing{
	{"none", 0, slices.Clone[[]byte]},
	{"gzip", gzipCodec, gzipMember},
	{"gzip in two members", gzipCodec, inHalves(gzipMember)},
	{"snappy", snappyCodec, func(records []byte) []byte { return s2.EncodeSnappy(nil, records) }},
	{"Java's snappy", snappyCodec, xerial},
	{"Java's snappy in two streams", snappyCodec, inHalves(xerial)},
	{"lz4", lz4Codec, lz4Frame(false)},
	{"lz4 with a size and checksums", lz4Codec, lz4Frame(true)},
	{"lz4 in two frames", lz4Codec, inHalves(lz4Frame(true))},
	{"zstd", zstdCodec, func(records []byte) []byte { return zstdWriter(nil).EncodeAll(records, nil) }},
	{"zstd without a size", zstdCodec, zstdStream},
}

func (f framing) apply(b *kmsg.RecordBatch) *kmsg.RecordBatch {
	b.Attributes |= f.codec
	b.Records = f.compress(b.Records)
	return b
}

func inHalves(compress func([]byte) []byte) func([]byte) []byte {
	return func(records []byte) []byte {
		return append(compress(records[:len(records)/2]), compress(records[len(records)/2:])...)
	}
}

// compressInto ignores errors, because its writers fail only if a buffer does.
func compressInto(out *bytes.Buffer, w io.WriteCloser, records []byte) []byte {
	_, _ = w.Write(records)
	_ = w.Close()
	return out.Bytes()
}

func gzipMember(records []byte) []byte {
	var out bytes.Buffer
	return compressInto(&out, gzip.NewWriter(&out), records)
}

func xerial(records []byte) []byte {
	out := []byte("\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01")
	for part := range slices.Chunk(records, 32<<10) {
		block := s2.EncodeSnappy(nil, part)
		out = append(binary.BigEndian.AppendUint32(out, uint32(len(block))), block...)
	}
	return out
}

func lz4Frame(withOptions bool) func([]byte) []byte {
	return func(records []byte) []byte {
		var out bytes.Buffer
		w := lz4.NewWriter(&out)
		options := []lz4.Option{lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(withOptions), lz4.BlockChecksumOption(withOptions)}
		if withOptions {
			options = append(options, lz4.SizeOption(uint64(len(records))))
		}
		_ = w.Apply(options...) // they are valid
		return compressInto(&out, w, records)
	}
}

func zstdWriter(out io.Writer) *zstd.Encoder {
	w, _ := zstd.NewWriter(out, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(1<<20)) // the options are valid
	return w
}

func zstdStream(records []byte) []byte {
	var out bytes.Buffer
	w := zstdWriter(&out)
	_, _ = w.Write(records[:1]) // see compressInto
	_ = w.Flush()               // so that the frame begins before its size is known
	return compressInto(&out, w, records[1:])
}
