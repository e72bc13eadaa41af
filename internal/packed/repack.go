package packed

import (
	"bytes"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/kafka"
)

// A Repacker makes packed entries of a batch that can't be stored as it came, because it is heavy or unusual, or has
// another codec than its topic.
type Repacker struct {
	Batch           *kafka.Batch
	Records         []byte // uncompressed
	Codec           chunk.Compression
	MessageBytesMax int
}

// Memory returns the space that Append needs, and the most that it appends to data.
func (r *Repacker) Memory() (spaceBytes, dataBytes int) {
	spaceBytes = r.Batch.PieceBytesMax(r.Records)
	return spaceBytes, CompressedBytesMax(len(r.Records) + spaceBytes)
}

// Append appends the entries to data, and their ends to ends, if the outcome is Repack. Any other outcome says why the
// batch must be converted. The same batch is always cut at the same records.
func (r *Repacker) Append(data []byte, ends []uint32, space []byte) ([]byte, []uint32, Outcome) {
	start := len(data)
	plainBytes := 0
	for pieces := r.Batch.Cut(r.Records); !pieces.Done(); {
		piece, ok := pieces.Next(space)
		if !ok {
			return data, ends, TooLargeToUnpack // or malformed, and then the conversion refuses it
		}
		s, outcome := judgeRecords(&piece, piece.Records, r.MessageBytesMax)
		if outcome != Pack {
			return data, ends, outcome
		}
		data = piece.AppendCompressed(data, &s, r.Codec, func(dst []byte) []byte {
			if reframed, ok := r.reframe(dst, piece.Records); ok {
				return reframed
			}
			return Compress(dst, r.Codec, piece.Records, start+r.bytesWanted(pieces.BytesCut())-len(dst))
		})
		ends = append(ends, uint32(len(data)))
		plainBytes += s.EntryBytesMin
	}
	if len(data)-start >= plainBytes {
		return data, ends, Small
	}
	return data, ends, Repack
}

// reframe keeps the producer's blocks of lz4 if only their frame is unusual. That is so for each batch of aiokafka, whose
// encoder is slower than ours, and compresses better.
func (r *Repacker) reframe(dst, records []byte) (_ []byte, ok bool) {
	if r.Codec != chunk.CompressionLZ4 || r.Batch.Compression != r.Codec || !bytes.Equal(records, r.Records) {
		return nil, false
	}
	all, ok := appendBareLZ4(dst, r.Batch.Records)
	return all, ok && len(all)-len(dst) <= CompressedBytesMax(len(records)) && isUsualLZ4(all[len(dst):], records)
}

// bytesWanted returns the share of the batch that its first records take on Kafka. That is unknown for another codec.
func (r *Repacker) bytesWanted(recordBytes int) int {
	if r.Codec != r.Batch.Compression {
		return 0
	}
	return int(int64(r.Batch.Size()) * int64(recordBytes) / int64(len(r.Records)))
}
