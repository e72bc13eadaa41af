package saving

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/bits"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/recordtime"
)

// file is a stream file in memory that becomes a part or a restore point.
type file struct {
	buffer bytes.Buffer
	writer *archive.Writer
	// part describes the chunks so far. It lacks the seal, the file's size and checksum.
	part   layout.Part
	oldest chunk.Timestamp
	data   uint64 // as Progress.Bytes counts
	packed bool   // a chunk has a packed entry

	times   recordtime.Reader
	highest chunk.Timestamp // of the records' own timestamps
}

var errMoved = errors.New("the log has changed while it was read")

// newFile returns an empty file that follows a part.
func newFile(after layout.Part) *file {
	f := &file{part: after}
	f.part.First = after.Next
	f.writer = archive.NewWriter(&f.buffer, archive.Version1, after.Stream, after.Next)
	return f
}

// add appends a chunk. The caller sets the part's digest.
func (f *file) add(c *archive.Chunk) error {
	if err := f.writer.Add(c); err != nil {
		return err
	}
	if f.empty() {
		f.oldest = c.Timestamp
	}
	f.part.Next = c.Next()
	f.part.Time = c.Timestamp
	f.part.Totals = f.part.Totals.Plus(TotalsOf(c))
	f.data += uint64(len(c.Data))
	f.highest = max(f.highest, f.times.Highest(&c.Content))
	f.packed = f.packed || c.Packed()
	return nil
}

// fill reads the chunks that follow a part, until the file is full or reaches an offset. admit may refuse each.
func fill(log Log, after layout.Part, to chunk.Offset, fullBytes int, admit func(*Chunk) error) (*file, error) {
	f := newFile(after)
	if after.Next == to {
		return f, nil
	}
	for c, err := range log.Read(after.Next) {
		if err != nil {
			return nil, fmt.Errorf("read offset %d: %w", f.part.Next, err)
		}
		c.Fit(f.part.Next)
		if c.Start() != f.part.Next {
			break
		}
		if err := admit(c); err != nil {
			return nil, err
		}
		if c.Next() > to {
			break
		}
		if large := f.buffer.Len()+c.Size() > fullBytes/remainderShare; large && f.buffer.Cap() < fullBytes {
			f.buffer.Grow(fullBytes + fullBytes/8) // doubling would need twice the memory
		}
		if err := f.add(&c.Chunk); err != nil {
			return nil, err
		}
		f.part.Digest = c.After
		if f.part.Next == to || f.buffer.Len() >= fullBytes {
			return f, nil
		}
	}
	return nil, errMoved
}

// noteBody is for people who come across a layout.TimeNote.
const noteBody = "The key of this object has the highest timestamp of a part's records.\n"

// putPart uploads a finished file as a part. Its note goes first, so that no search finds the part without it. While an
// older node runs, there are no notes, because its sweep would report them as foreign.
func (c *Config) putPart(f *file, data []byte, put func(key string, data []byte) error) error {
	if note, needed := layout.NoteFor(f.part, f.oldest, f.highest); needed && c.Metadata.View().Agreed() >= catalog.Release011 {
		if err := put(note.Key(), []byte(noteBody)); err != nil {
			return err
		}
	}
	return put(f.part.Key(), data)
}

func (f *file) empty() bool { return f.part.First == f.part.Next }

// TotalsOf counts a chunk as retention does.
func TotalsOf(c *archive.Chunk) catalog.Totals {
	return catalog.Totals{Bytes: uint64(chunk.ClientHeaderLength + len(c.Data)), Messages: uint64(c.Messages())}
}

// finish ends a file, and returns its bytes.
func finish(writer *archive.Writer, buffer *bytes.Buffer, end *archive.Batch) ([]byte, error) {
	contents, err := writer.Finish(end)
	if err != nil {
		return nil, err
	}
	return buffer.Bytes(), archive.SetVersion(bytesAt(buffer.Bytes()), contents.Version())
}

type bytesAt []byte

func (b bytesAt) WriteAt(p []byte, at int64) (int, error) { return copy(b[at:], p), nil }

func sealOf(file []byte) layout.Seal {
	return layout.Seal{Size: int64(len(file)), Checksum: binary.BigEndian.Uint32(file[len(file)-4:])}
}

// termsOf returns a hash of what a restore point says about a stream's name and limits, and of its trim.
func termsOf(c *Config, s *catalog.Stream) uint64 {
	text, _ := json.Marshal([]any{c.Describe(s), s.Trim, s.Gaps}) // a description that fails here fails the upload too
	return hash(text)
}

// A time of use alone causes an upload only when its length has doubled, or its last use is on a new day. These are milliseconds.
const (
	useUnit     = 15_000
	lastUseUnit = 24 * 60 * 60 * 1000
)

// sumOf returns a hash of all that a restore point says, but for its time. It is never 0. Each leader may list
// references in another order.
func sumOf(point *RestorePoint, first chunk.Offset, terms uint64) uint64 {
	sum := hash(fmt.Appendf(nil, "%d %d %d %d", first, point.Next, point.Digest, terms))
	for _, o := range point.Offsets {
		sum += hash(fmt.Appendf(nil, "o%d %s", o.Offset, o.ConsumerName))
		if o.HasMetadata() {
			sum += hash(fmt.Appendf(nil, "m%q %s", o.ConsumerName, o.Metadata))
		}
		if doublings := bits.Len64(uint64(o.Use.Length() / useUnit)); doublings > 0 {
			sum += hash(fmt.Appendf(nil, "u%d %d %s", doublings, o.Use.Last/lastUseUnit, o.ConsumerName))
		}
	}
	for _, s := range point.Sequences {
		sum += hash(fmt.Appendf(nil, "s%d %s", s.Sequence, s.PublisherName))
	}
	if point.RewindPoint != nil {
		sum += hash(fmt.Append(nil, point.RewindPoint)) // fmt sorts the keys
	}
	return sum | 1
}

func hash(b []byte) uint64 {
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:])
}

// compareWith asks a log for its running hashes at the offsets that matter for some objects.
func compareWith(log Log, point *RestorePoint, probes []chunk.Offset) (*layout.Log, error) {
	l := &layout.Log{First: point.First, Next: point.Next, Digests: map[chunk.Offset]chunk.Digest{point.Next: point.Digest}}
	for _, o := range probes {
		if o < point.First || o >= point.Next {
			continue
		}
		failed := errMoved
		for c, err := range log.Read(o) {
			if err != nil || c.Start() <= o { // a later start means that retention has taken the offset
				failed = err
			}
			switch {
			case failed != nil:
			case c.Thinned():
				l.Thinned = max(l.Thinned, o+1)
			case c.Start() == o:
				l.Digests[o] = c.Before
			}
			break
		}
		if failed != nil {
			return nil, failed
		}
	}
	return l, nil
}
