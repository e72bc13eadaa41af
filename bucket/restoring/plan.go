package restoring

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// NoEnd is the Before of a reader that wants all offsets.
const NoEnd chunk.Offset = math.MaxUint64

// Bounds say which messages of a stream are wanted. They keep chunks whole.
type Bounds struct {
	Until        chunk.Timestamp
	From, Before chunk.Offset
}

// Basis says where a stream's stored offsets and sequences come from.
type Basis int

const (
	// EarlierRestorePoint is the last restore point within the bounds. The publishing ids in later
	// chunks raise its sequences.
	EarlierRestorePoint Basis = iota
	// NewStream had no restore point yet. Its consumers begin at its first message.
	NewStream
	// LaterRestorePoint is the oldest restore point, because the earlier ones have expired and were deleted. It is
	// newer than the wanted time, so the restore rewinds its stored offsets and sequences.
	LaterRestorePoint
	// NoRestorePoint leaves only the publishing ids in the parts, the uploaded files of chunks.
	NoRestorePoint
)

// Plan says which objects make up a stream.
type Plan struct {
	Stream chunk.Incarnation
	Basis  Basis
	// Inexact means that the bucket no longer knows the stored offsets of Bounds.Until.
	Inexact bool
	// Saved is the time of the restore point, or with NoRestorePoint that of the last part.
	Saved chunk.Timestamp
	// Halt says why the cluster had stopped saving the stream, or is empty.
	Halt string
	// Complete is the time up to which the bucket is known to have all changes of the stream.
	Complete chunk.Timestamp
	// Deleted means that the stream was deleted after Complete. It has not changed since, unless saving it then failed.
	Deleted bool
	// Foreign are the keys among the stream's own that Millrace does not write.
	Foreign []string
	// Lost is set by Scan. It is a gap after the restore point that no later restore point needs, and the stream ends
	// before it. Retention leaves such a gap if it outruns the uploads, and so does a crash among them.
	Lost *layout.Range
	// Offsets and Mirror are set by Scan too. Mirror means that the stream was one.
	Offsets Offsets
	Mirror  bool
	// Starts name the deleted messages among those that Scan passes on. It sets them before the first chunk.
	Starts archive.Starts

	// accepted are the ranges that the operator has accepted as lost, and skipped those that Scan could not read.
	accepted chunk.Holes
	skipped  []layout.Range

	vanished *saving.UploadStatus
	givenUp  *layout.RestorePoint
	outages  []catalog.Outage

	source        *Source
	bounds        Bounds
	restorePoints []piece
	chosen        int // index in restorePoints, or -1
	generation    catalog.Generation
	pieces        []piece
	first         chunk.Offset
	// The stream had the offsets below sure, whatever their timestamps say. A later restore point has those
	// from vouched on. A gap in either range is damage.
	sure, vouched chunk.Offset
	// stop is where an interrupted restore ends.
	stop chunk.Offset
	// offsetsUntil is the time of LimitOffsets.
	offsetsUntil chunk.Timestamp
}

// RestorePointChecksum returns Origin.RestorePoint.
func (p *Plan) RestorePointChecksum() uint32 {
	if p.chosen < 0 {
		return 0
	}
	return p.restorePoints[p.chosen].restorePoint.Checksum
}

// plan chooses a stream's objects. isNew means that the stream's first restore point can't have
// been deleted as expired. stated is the generation to read if there is no restore point. begun is nil unless a restore
// is continued. The result is nil if the restore point of that restore is gone.
func (l *Listing) plan(stream chunk.Incarnation, b Bounds, isNew bool, stated catalog.Generation, begun *Origin) *Plan {
	p := &Plan{Stream: stream, bounds: b, restorePoints: l.restorePoints(stream), generation: stated, vouched: NoEnd, stop: NoEnd, offsetsUntil: archive.Forever}
	within := func(c piece) bool { return c.time <= b.Until && c.Next <= b.Before }
	p.chosen = lastIndex(p.restorePoints, within)
	if p.chosen < 0 && len(p.restorePoints) > 0 {
		p.chosen = 0
	}
	if begun != nil {
		p.chosen = lastIndex(p.restorePoints, func(c piece) bool { return c.restorePoint.Checksum == begun.RestorePoint })
		if p.chosen < 0 && begun.RestorePoint != 0 {
			return nil
		}
	}
	if p.chosen >= 0 {
		p.generation = p.restorePoints[p.chosen].generation()
	}
	parts := p.parts(l)
	var end chunk.Offset
	switch {
	case p.chosen < 0:
		end = p.withoutRestorePoint(parts)
	case within(p.restorePoints[p.chosen]):
		end = p.fromEarlierRestorePoint(parts)
	default:
		end = p.fromLaterRestorePoint(parts, isNew)
	}
	end = min(end, b.Before)
	p.first = min(max(p.first, b.From), end)
	if begun != nil {
		p.first = begun.First
		p.stop = begun.Next
		end = max(end, begun.Next)
	}
	p.pieces = cover(p.candidates(l, parts), p.first, end)
	return p
}

// parts returns those of the plan's generation.
func (p *Plan) parts(l *Listing) []piece { return inGeneration(p.generation, l.parts(p.Stream)) }

// Each of the next three methods sets the plan's basis, and returns where the wanted messages end at the latest.

func (p *Plan) withoutRestorePoint(parts []piece) (end chunk.Offset) {
	p.Basis = NoRestorePoint
	if len(parts) == 0 {
		return 0
	}
	last := parts[len(parts)-1]
	p.Saved = last.time
	p.first = slices.MinFunc(parts, byFirst).First
	return last.Next
}

func (p *Plan) fromEarlierRestorePoint(parts []piece) (end chunk.Offset) {
	c := p.restorePoints[p.chosen].restorePoint
	p.Basis = EarlierRestorePoint
	p.Saved = c.Time
	p.first = c.First
	p.sure = c.Next
	if p.chosen+1 < len(p.restorePoints) {
		later := p.restorePoints[p.chosen+1].restorePoint
		p.vouched = later.First
		if later.Generation != p.generation {
			p.vouched = max(later.First, later.Horizon)
		}
		return max(c.Next, later.Next)
	}
	// The stream may have lost messages that an earlier leader uploaded beyond a later one's objects.
	end = c.Next
	epoch := c.Epoch
	for _, part := range parts {
		if part.epoch >= epoch {
			end = max(c.Next, part.Next)
			epoch = part.epoch
		}
	}
	return end
}

// fromLaterRestorePoint also takes the parts that lead up to the restore point's first offset.
func (p *Plan) fromLaterRestorePoint(parts []piece, isNew bool) (end chunk.Offset) {
	c := p.restorePoints[p.chosen].restorePoint
	p.Basis = LaterRestorePoint
	if early := c.Time > p.bounds.Until; early && isNew {
		p.Basis = NewStream
	} else {
		p.Inexact = early
	}
	p.Saved = c.Time
	p.vouched = 0
	for _, earlier := range cover(parts, 0, min(c.First, p.bounds.Before)) {
		if earlier.isGap() {
			p.first = earlier.Next
		}
	}
	return c.Next
}

// candidates returns the objects that may be read.
//
// `bucket resume` moves to aside/ the messages that the cluster has lost, and the cluster gives their offsets to
// new ones. So a restore point from there takes no part of the main folder that is newer or longer than itself.
func (p *Plan) candidates(l *Listing, parts []piece) []piece {
	if p.chosen < 0 {
		return parts
	}
	points := slices.Clone(p.restorePoints)
	chosen := &points[p.chosen]
	if chosen.flaw == "" {
		chosen.rank = rankChosenRestorePoint
	}
	all := slices.Concat(parts, inGeneration(p.generation, points), p.ofNextGeneration(l))
	c := chosen.restorePoint
	for _, shared := range inGeneration(p.generation, partsOf(l.shared.Of(p.Stream), false, rankShared)) {
		if shared.time <= c.Time && shared.First < c.Next {
			shared.Next = min(shared.Next, c.Next)
			all = append(all, shared)
		}
	}
	return all
}

// ofNextGeneration returns the messages between the chosen restore point and the next one, if that has another generation.
// They begin at its horizon, because only from there on are they as they were published. The plan's own parts reach that
// far, unless the log was thinned before the bucket got it.
func (p *Plan) ofNextGeneration(l *Listing) (pieces []piece) {
	if p.Basis != EarlierRestorePoint || p.chosen+1 == len(p.restorePoints) {
		return nil
	}
	later := p.restorePoints[p.chosen+1]
	if later.generation() == p.generation {
		return nil
	}
	for _, o := range append(inGeneration(later.generation(), l.parts(p.Stream)), later) {
		o.First = max(o.First, later.restorePoint.Horizon, p.sure)
		o.rank = max(o.rank, rankNextGeneration)
		if o.First < o.Next {
			pieces = append(pieces, o)
		}
	}
	return pieces
}

// accept lets Scan skip some ranges if it can't read them. It ends the pieces at their bounds, so that
// no readable offset is skipped with them.
func (p *Plan) accept(lost chunk.Holes, l *Listing) {
	if len(lost) == 0 || len(p.pieces) == 0 {
		return
	}
	p.accepted = lost
	all := p.candidates(l, p.parts(l))
	at := p.first
	end := p.pieces[len(p.pieces)-1].Next
	p.pieces = nil
	for _, h := range lost {
		for _, bound := range []chunk.Offset{h.From, h.To} {
			if at < bound && bound < end {
				p.pieces = append(p.pieces, cover(all, at, bound)...)
				at = bound
			}
		}
	}
	p.pieces = append(p.pieces, cover(all, at, end)...)
}

// skips reports whether a piece is missing or damaged, and accepted as lost. err is that of its read.
func (p *Plan) skips(o *piece, err error) bool {
	lost := o.isGap() || errors.As(err, new(*Damage))
	return lost && p.accepted.Between(o.First, o.Next) == uint64(o.Next-o.First)
}

func byFirst(a, b piece) int { return cmp.Compare(a.First, b.First) }

// cover returns consecutive pieces for the offsets from first up to end, with gaps where no object has them.
func cover(objects []piece, first, end chunk.Offset) (pieces []piece) {
	waiting := slices.Clone(objects)
	slices.SortStableFunc(waiting, byFirst)
	var holding []piece
	for at := first; at < end; at = pieces[len(pieces)-1].Next {
		for len(waiting) > 0 && (waiting[0].First <= at || waiting[0].First == waiting[0].Next) {
			if waiting[0].First < waiting[0].Next {
				holding = append(holding, waiting[0])
			}
			waiting = waiting[1:]
		}
		holding = slices.DeleteFunc(holding, func(o piece) bool { return o.Next <= at })
		best := piece{Range: layout.Range{Next: end}}
		if len(holding) > 0 {
			best = slices.MinFunc(holding, piece.compare)
		} else if len(waiting) > 0 {
			best.Next = waiting[0].First
		}
		best.Range = layout.Range{First: at, Next: min(best.Next, end)}
		pieces = append(pieces, best)
	}
	return pieces
}

// First returns the offset at which the plan begins.
func (p *Plan) First() chunk.Offset { return p.first }

// SkipBefore leaves out the parts whose messages are all older than a time, and all before them.
func (p *Plan) SkipBefore(since chunk.Timestamp) {
	if at := lastIndex(p.pieces, func(o piece) bool { return o.part != nil && o.time < since }); at >= 0 {
		p.SkipTo(p.pieces[at].Next)
	}
}

// SkipTo leaves out the chunks that end at or before an offset.
func (p *Plan) SkipTo(from chunk.Offset) {
	p.pieces = slices.DeleteFunc(p.pieces, func(o piece) bool { return o.Next <= from })
	p.first = max(p.first, from)
	if len(p.pieces) > 0 {
		p.pieces[0].First = p.first
	}
}

// isDamage reports whether the stream is known to have had some offsets of a gap.
func (p *Plan) isDamage(gap layout.Range) bool {
	if p.stop != NoEnd {
		return gap.First < p.stop
	}
	return gap.First < p.sure || gap.Next > p.vouched
}
