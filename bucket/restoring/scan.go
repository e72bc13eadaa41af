package restoring

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/internal/packed"
	"github.com/millrace/millrace/segstore/chunk"
)

// pass is one run over a plan's pieces: the parts and restore points that make up a stream.
type pass struct {
	*Plan
	visit func(*archive.Chunk) error

	// state has the description, stored offsets and sequences of the restore point. With NoRestorePoint it is that
	// of a part.
	state    *archive.Contents
	digester *archive.Digester // nil before the first chunk
	marks    archive.Marks
	// last is the last chunk that was taken, and dropped the one after it. Both may be nil.
	last, dropped *archive.Chunk
}

// Scan reads and checks the planned objects, passes the wanted chunks to visit, and returns the stream's state.
// Errors: *Damage, ErrStore, those of visit.
func (p *Plan) Scan(ctx context.Context, visit func(*archive.Chunk) error) (*archive.Contents, error) {
	state, err := p.savedState(ctx)
	if err != nil {
		return nil, err
	}
	return p.scanFrom(ctx, state, visit)
}

// savedState returns the chosen restore point's contents with the offsets of LimitOffsets, or empty contents.
func (p *Plan) savedState(ctx context.Context) (_ *archive.Contents, err error) {
	if p.chosen < 0 {
		return new(archive.Contents), nil
	}
	point := p.source.read(ctx, &p.restorePoints[p.chosen])
	if point.err != nil {
		return nil, p.withEarlier(point.err)
	}
	err = p.limitOffsets(ctx, point.Contents)
	point.UndoDeletionsAfter(p.bounds.Until)
	if p.Basis == NewStream { // its consumers begin at its first message
		point.Starts = archive.Starts{}
	}
	p.Starts = point.Starts
	p.Mirror = point.RewindPoint != nil
	point.RewindPoint = nil // the restored stream is an ordinary one
	return point.Contents, err
}

func (p *Plan) scanFrom(ctx context.Context, state *archive.Contents, visit func(*archive.Chunk) error) (*archive.Contents, error) {
	s := &pass{Plan: p, visit: visit, state: state}
	p.Lost = nil
	p.skipped = nil
	for o, c := range p.source.readAll(ctx, p.pieces) {
		more, err := s.take(o, c)
		if err != nil {
			return nil, err
		}
		if !more {
			break
		}
	}
	return s.contents(), nil
}

func (p *Plan) withEarlier(err error) error {
	if d, ok := errors.AsType[*Damage](err); ok && p.chosen > 0 {
		d.Earlier = p.restorePoints[p.chosen-1].restorePoint
	}
	return err
}

// take passes on the chunks of one piece, and reports whether the stream may go on.
func (s *pass) take(o *piece, c content) (more bool, _ error) {
	switch {
	case o.isGap() && s.state.Gaps.Between(o.First, o.Next) == uint64(o.Next-o.First):
		return true, nil // no message ever had these offsets
	case s.skips(o, c.err):
		s.skipped = append(s.skipped, o.Range)
		return true, nil
	case o.isGap() && s.isDamage(o.Range):
		return false, o.damage("")
	case o.isGap():
		s.Lost = &o.Range
		return false, nil
	case o.First >= s.stop:
		return false, nil
	case c.err != nil:
		return false, c.err
	case s.Basis == NoRestorePoint:
		s.state = &archive.Contents{Description: c.Description}
		s.state.Starts = archive.Starts{} // they count only with stored offsets, and a part has none
	}
	for _, one := range c.chunks {
		switch {
		case one.Next() <= o.First && s.last == nil:
			s.marks.Follow(one) // it may define short aliases for publisher names
		case one.Next() <= o.First:
		case one.BaseOffset >= s.stop || s.isLate(one):
			s.dropped = one
			return false, nil
		case one.BaseOffset >= o.Next:
			return true, nil
		default:
			if err := s.add(o, one); err != nil {
				return false, err
			}
		}
	}
	return true, nil
}

func (p *Plan) isLate(c *archive.Chunk) bool {
	return c.BaseOffset >= p.sure && c.Timestamp > p.bounds.Until
}

func (s *pass) add(o *piece, c *archive.Chunk) error {
	if s.digester == nil {
		s.digester = archive.NewDigester(min(s.first, c.BaseOffset))
	}
	c.Fit(s.digester.Next())
	c.Hole = c.BaseOffset - min(c.BaseOffset, s.digester.Next()) // a plan may begin inside an offset gap, or cross one that no chunk shows
	if err := s.digester.Add(c); err != nil {
		return o.damage("does not continue the earlier messages: " + err.Error())
	}
	if s.Basis == EarlierRestorePoint && c.BaseOffset >= s.sure && (s.last == nil || s.last.BaseOffset < s.sure) {
		clear(s.marks.Sequences) // the restore point knows better what came before it
	}
	s.marks.Follow(c)
	s.last = c
	return s.visit(c)
}

// contents describes the stream after the last chunk.
func (s *pass) contents() *archive.Contents {
	if s.digester == nil {
		s.digester = archive.NewDigester(s.first)
	}
	c := &archive.Contents{Description: s.state.Description, Offsets: s.state.Offsets, Sequences: s.sequences()}
	c.Extent = s.digester.Extent()
	if s.Basis == NewStream {
		c.Offsets = archive.Lower(c.Offsets, nil, c.First)
	} else if s.Basis == LaterRestorePoint && c.Next < s.state.Next {
		c.RewindOffsets()
	}
	c.SetChecksum()
	return c
}

// sequences gives each publisher its last mark: the last publishing id that the chunks record for it. One
// without a mark keeps the restore point's sequence, unless that may belong to a message that is left out.
func (s *pass) sequences() (list []archive.Sequence) {
	all := map[string]uint64{}
	if s.Basis != EarlierRestorePoint || s.last != nil && s.last.BaseOffset >= s.sure {
		maps.Copy(all, s.marks.Sequences)
	}
	for _, q := range s.state.Sequences {
		_, marked := all[q.PublisherName]
		if s.Basis == EarlierRestorePoint && !marked || s.Basis != EarlierRestorePoint && s.holds(q) {
			all[q.PublisherName] = q.Sequence
		}
	}
	for _, publisherName := range slices.Sorted(maps.Keys(all)) {
		if publisherName != "" { // a mark whose alias is unknown
			list = append(list, archive.Sequence{PublisherName: publisherName, Sequence: all[publisherName]})
		}
	}
	return list
}

// holds reports whether a later restore point's sequence is that of a message that the stream has had.
func (s *pass) holds(q archive.Sequence) bool {
	switch {
	case s.digester.Next() >= s.state.Next:
		return true
	case s.last == nil:
		return false // it may belong to a message between the wanted time and the restore point's first offset
	case s.last.BaseOffset < s.state.LogFirst:
		return false // its LSN is that of another log
	case s.dropped != nil:
		return q.LSN < s.dropped.LSN
	}
	return q.LSN <= s.last.LSN
}

// StartOfLast returns the offset at which the last n messages begin, and the first offset of their first chunk.
func (p *Plan) StartOfLast(ctx context.Context, n uint64) (message, itsChunk chunk.Offset, _ error) {
	pieces := p.pieces
	if at := slices.IndexFunc(pieces, func(o piece) bool { return o.isGap() && !p.isDamage(o.Range) }); at >= 0 {
		pieces = pieces[:at]
	}
	pieces = slices.Clone(pieces)
	slices.Reverse(pieces)
	for o, c := range p.source.readAll(ctx, pieces) { // Scan judges the gaps
		if p.skips(o, c.err) {
			continue
		}
		if c.err != nil {
			return 0, 0, c.err
		}
		for _, one := range slices.Backward(c.chunks) {
			if one.Next() <= o.First || one.BaseOffset >= o.Next || p.isLate(one) {
				continue
			}
			if uint64(one.Messages()) >= n {
				message, err := offsetFromEnd(&one.Content, n)
				return message, one.BaseOffset, err
			}
			n -= uint64(one.Messages())
		}
	}
	return p.first, p.first, nil
}

// offsetFromEnd returns where the last n messages of a chunk begin.
func offsetFromEnd(c *chunk.Content, n uint64) (at chunk.Offset, _ error) {
	if !c.Thinned() || n == 0 {
		return c.Next() - chunk.Offset(n), nil
	}
	before := int64(c.Messages()) - int64(n)
	err := packed.Keys(c, func(m *packed.Message) {
		if before >= 0 {
			at = m.Offset + chunk.Offset(before)
		}
		before -= int64(m.Count)
	})
	return at, err
}
