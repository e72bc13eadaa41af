package archive

import (
	"hash/crc32"
	"io"
	"math"

	"github.com/millrace/millrace/internal/fields"
	"github.com/millrace/millrace/segstore/chunk"
)

// Contents is everything in a stream file except its chunks.
type Contents struct {
	Description
	Offsets   []Offset
	Sequences []Sequence
	Checksum  uint32 // the last CRC, which covers all records
	// AllKeysFrom is set if compaction has removed values that the stream had at the time of Scan. It is the first later
	// time for which the file has the value of every key, or Forever if there is none.
	AllKeysFrom chunk.Timestamp
}

// SetChecksum is for contents that come from no file. As in a file, the checksum covers all that the stream gets.
func (c *Contents) SetChecksum() {
	c.Checksum = crc32.ChecksumIEEE((&Batch{Offsets: c.Offsets, Sequences: c.Sequences, Description: &c.Description}).Encode())
}

// Forever makes Scan keep all messages.
const Forever chunk.Timestamp = math.MaxInt64

// Scan checks a whole stream file, and returns the stream as it was at the time until. It
// passes the chunks up to that time to visit, which may be nil and may keep them.
func Scan(file io.Reader, until chunk.Timestamp, visit func(*Chunk) error) (*Contents, error) {
	r, err := newReader(file)
	if err != nil {
		return nil, err
	}
	past := newRewinder(r.digester.extent.First, until)
	for {
		c, err := r.next()
		if err != nil {
			return nil, err
		}
		if c == nil {
			break
		}
		if past.keeps(c) && visit != nil {
			if err := visit(c); err != nil {
				return nil, err
			}
		}
	}
	contents, err := r.finish()
	if err == nil {
		past.rewind(contents)
	}
	return contents, err
}

const batchesInFile = "the file has the batches of a Kafka producer, which only mirrors get"

// reader reads the records of a stream file and checks their order.
type reader struct {
	decoder  *decoder
	source   chunk.Incarnation
	digester *Digester
	end      Batch // the records after the last chunk
}

func newReader(file io.Reader) (*reader, error) {
	d, kind, payload, err := firstRecord(file)
	if err != nil {
		return nil, err
	}
	f := fields.NewReader(payload)
	source := chunk.Incarnation(f.U64())
	first := chunk.Offset(f.U64())
	if kind != kindBegin || !f.Done() || first > chunk.CopiedOffsetMax {
		return nil, d.bad("this is not the file of a stream")
	}
	return &reader{decoder: d, source: source, digester: NewDigester(first)}, nil
}

// next returns the next chunk, or nil after the last one.
func (r *reader) next() (*Chunk, error) {
	var one Batch
	if err := one.readRecord(r.decoder); err != nil || len(one.Chunks) == 0 {
		r.end = one
		return nil, err
	}
	if one.hasBatches() {
		return nil, r.decoder.bad(batchesInFile)
	}
	if err := r.digester.Add(&one.Chunks[0]); err != nil {
		return nil, r.decoder.bad("%v", err)
	}
	return &one.Chunks[0], nil
}

// finish reads the records after the last chunk.
func (r *reader) finish() (*Contents, error) {
	for r.end.Description == nil {
		if err := r.end.readRecord(r.decoder); err != nil {
			return nil, err
		}
		if len(r.end.Chunks) > 0 {
			return nil, r.decoder.bad("a chunk follows the stored offsets and sequences")
		}
	}
	if r.end.hasBatches() {
		return nil, r.decoder.bad(batchesInFile)
	}
	if r.end.Description.Extent != r.digester.Extent() {
		return nil, r.decoder.bad("the messages don't match the file's digest")
	}
	if err := r.end.Description.Gaps.Check(); err != nil {
		return nil, r.decoder.bad("%v", err)
	}
	return &Contents{Description: *r.end.Description, Offsets: r.end.Offsets, Sequences: r.end.Sequences, Checksum: r.decoder.crc}, r.decoder.expectEnd()
}
