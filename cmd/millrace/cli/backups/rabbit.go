package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/osiris"
)

// rabbitFolder is the folder of a RabbitMQ stream. It gives an import what an exported file gives.
type rabbitFolder struct {
	segments  []rabbitSegment
	arguments map[string]string // from the command line, because the folder holds none
	read      *atomic.Uint64    // bytes, for the progress line
	notes     []string          // about the last scan
}

// rabbitScan is one pass over a folder.
type rabbitScan struct {
	until chunk.Timestamp
	visit func(*archive.Chunk) error

	fold     osiris.Fold
	totals   osiris.Totals
	next     chunk.Offset      // of RabbitMQ's log
	digester *archive.Digester // nil before the first message
	dropping bool              // the chunks are newer than until
}

// scan checks the folder's segments, passes their chunks up to the time until to visit, and returns the stream's
// state at that time.
func (f *rabbitFolder) scan(ctx context.Context, until chunk.Timestamp, visit func(*archive.Chunk) error) (*archive.Contents, error) {
	s := &rabbitScan{until: until, visit: visit, next: f.segments[0].first}
	f.notes = nil
	for i := range f.segments {
		if err := f.scanSegment(ctx, s, i); err != nil {
			return nil, err
		}
	}
	last := f.segments[len(f.segments)-1]
	if indexed, ok := last.lastIndexed(); ok && indexed >= s.next {
		f.notes = append(f.notes, fmt.Sprintf("%s ends before offset %d, but its index lists a chunk at %d; messages may be missing, so %s", last.path, s.next, indexed, anotherFolder))
	}
	if s.fold.Raised > 0 {
		f.notes = append(f.notes, fmt.Sprintf("RabbitMQ's clock went back, so the import raises the timestamps of %s", output.Plural(s.fold.Raised, "chunk")))
	}
	return s.contents(f.arguments), nil
}

func (f *rabbitFolder) scanSegment(ctx context.Context, s *rabbitScan, i int) error {
	r, err := openSegment(ctx, f.segments[i].path)
	if err != nil {
		return err
	}
	defer r.file.Close()
	if first := f.segments[i].first; first != s.next {
		return r.damaged(fmt.Errorf("the file begins at offset %d, and the previous one ends before %d", first, s.next))
	}
	for {
		c, err := r.next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, errTorn) && i < len(f.segments)-1:
			return r.damaged(err)
		case errors.Is(err, errTorn):
			f.notes = append(f.notes, fmt.Sprintf("%s, byte %d: %v; the import leaves out these %d bytes", r.path, r.last, err, r.size-r.last))
			return nil
		case err != nil:
			return err
		}
		f.read.Add(uint64(r.position - r.last))
		if c.BaseOffset != s.next {
			return r.damaged(fmt.Errorf("%w: a chunk begins at %d, where %d is due", osiris.ErrNotConsecutive, c.BaseOffset, s.next))
		}
		step, err := s.fold.Add(c)
		if err != nil {
			return r.damaged(err)
		}
		s.next = c.Next()
		if err := s.take(&step); err != nil {
			return err
		}
	}
}

// take passes on the messages of one chunk, and remembers the stored offsets and publishers' sequences in it.
func (s *rabbitScan) take(step *osiris.Step) error {
	if len(step.Parts) > 0 {
		if s.digester == nil {
			s.digester = archive.NewDigester(step.Parts[0].BaseOffset)
		}
		s.dropping = step.Parts[0].Timestamp > s.until
	}
	if s.dropping {
		step.Parts = nil
		step.Sequences = nil
	}
	s.totals.Add(step)
	for _, part := range step.Parts {
		c := &archive.Chunk{Content: part}
		c.Hole = c.BaseOffset - s.digester.Next()
		if c.Size() > backup.ChunkBytesMax {
			return terminal.Fail(terminal.Failed, "the message at offset %d has %s, and an import takes at most %s",
				c.BaseOffset, output.Size(uint64(len(c.Data))), output.Size(backup.ChunkBytesMax))
		}
		if err := s.digester.Add(c); err != nil {
			return err
		}
		if err := s.visit(c); err != nil {
			return err
		}
	}
	return nil
}

// contents describes the stream after the last chunk.
func (s *rabbitScan) contents(arguments map[string]string) *archive.Contents {
	if s.digester == nil { // retention has deleted all messages, or there never were any
		s.digester = archive.NewDigester(s.next)
	}
	c := &archive.Contents{Description: archive.Description{Arguments: arguments, Declared: arguments, Extent: s.digester.Extent()}}
	for _, o := range s.totals.Offsets() {
		c.Offsets = append(c.Offsets, archive.Offset{ConsumerName: o.Reference, Offset: chunk.Offset(o.Value)})
	}
	if s.dropping {
		c.RewindOffsets()
	}
	for _, q := range s.totals.Sequences() {
		c.Sequences = append(c.Sequences, archive.Sequence{PublisherName: q.Reference, Sequence: q.Value})
	}
	c.SetChecksum()
	return c
}
