package restoring

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
)

// Each stream has restore points of its own, so one stream's stored offsets may be newer than another's
// messages. A consumer would then skip work whose results are lost. So a restore takes all messages,
// but the stored offsets of a time up to which every stream is complete. A mirror goes further back, to its
// rewind point of that time, because the cluster itself may have lacked the results.

// Alignment says which stored offsets are safe to restore.
type Alignment struct {
	// Time is when the definitions and all streams except those in Behind were complete.
	Time chunk.Timestamp
	// Behind are the streams that may lack messages from before Time, such as halted ones.
	Behind []Stream
	// Lagging has the streams whose uploads were overdue. The first one decides Time.
	Lagging []Lagging
}

// Lagging is a stream that holds the stored offsets of all others back.
type Lagging struct {
	Stream
	Complete chunk.Timestamp
}

// overdueIntervals is more than a stream lags while its leader uploads it.
const overdueIntervals = 3

// Align considers all streams of the state, because the others may be restored by another run. The ignored ones count
// as Behind. Errors: ErrStore.
func (st *State) Align(ctx context.Context, ignored ...chunk.Incarnation) (Alignment, error) {
	if st.source.Aside || st.NoLease != nil { // without a lease, an idle stream looks like one that has lost changes
		return Alignment{Time: archive.Forever, Behind: st.Streams}, nil
	}
	a := Alignment{Time: st.Complete}
	due := min(st.Complete-chunk.Timestamp(overdueIntervals*st.lease.IntervalMillis), st.query.Until)
	for _, stream := range st.Streams {
		switch p, err := st.Plan(ctx, stream); {
		case err != nil && !errors.Is(err, ErrRestorePointGone):
			return a, err
		case p == nil || p.Doubt() != "" || slices.Contains(ignored, stream.Incarnation):
			a.Behind = append(a.Behind, stream)
		case !p.Deleted && p.Complete < st.Complete:
			a.Time = min(a.Time, p.Complete)
			if p.Complete < due {
				a.Lagging = append(a.Lagging, Lagging{stream, p.Complete})
			}
		}
	}
	slices.SortStableFunc(a.Lagging, func(a, b Lagging) int { return cmp.Compare(a.Complete, b.Complete) })
	return a, nil
}

// Offsets says what a Plan has done to the stored offsets of its restore point.
type Offsets struct {
	Rewound []Rewind
	// Overtaken are the consumers that should go back further, to messages that are deleted.
	Overtaken []string
	// Earlier means that an earlier restore point has limited them, and RewindPoint that a mirror's rewind point has.
	Earlier, RewindPoint bool
	// MayBeAhead means that the stream was a mirror without a complete rewind point.
	MayBeAhead bool
}

// Rewind moves one consumer back. From and To are the offsets that it would read next.
type Rewind struct {
	ConsumerName string
	From, To     chunk.Offset
	Messages     uint64
}

// LimitOffsets makes Scan return no stored offset that is above the consumer's offset at a time.
func (p *Plan) LimitOffsets(at chunk.Timestamp) { p.offsetsUntil = at }

// limitOffsets gives the chosen restore point's contents the stored offsets to restore, and sets p.Offsets. If those
// come from an earlier restore point, so do the starts, or they would hide what the rewound consumers must repeat.
func (p *Plan) limitOffsets(ctx context.Context, chosen *archive.Contents) error {
	if len(chosen.Offsets) == 0 {
		return nil
	}
	aligned, alignedFirst, err := p.alignedPoint(ctx, chosen)
	if err != nil {
		return err
	}
	earlier := archive.Lower(chosen.Offsets, aligned.Offsets, p.first)
	limited := aligned.RewindPoint.Rewind(earlier, p.first)
	p.Offsets = Offsets{
		Earlier: !slices.Equal(earlier, chosen.Offsets), RewindPoint: !slices.Equal(limited, earlier),
		MayBeAhead: aligned.RewindPoint != nil && !aligned.RewindPoint.Complete(),
		Overtaken:  archive.Overtaken(chosen.Offsets, aligned.Offsets, alignedFirst, p.first),
	}
	for i, o := range limited {
		if from, to := min(chosen.Offsets[i].ResumesAt(), chosen.Next), o.ResumesAt(); to < from {
			p.Offsets.Rewound = append(p.Offsets.Rewound, Rewind{o.Consumer(), from, to, uint64(from-to) - chosen.Gaps.Between(to, from)})
		}
	}
	if p.Offsets.Earlier || p.Offsets.RewindPoint {
		chosen.Starts = aligned.Starts
	}
	chosen.Offsets = limited
	return nil
}

// alignedPoint returns the last restore point up to the time of LimitOffsets, or empty contents, and the stream's first
// offset at that point. It passes over those inside an outage, whose consumers' results may be lost, and over damaged
// ones. Older offsets only repeat more work.
func (p *Plan) alignedPoint(ctx context.Context, chosen *archive.Contents) (*archive.Contents, chunk.Offset, error) {
	for i, point := range slices.Backward(p.restorePoints[:p.chosen+1]) {
		if point.time > p.offsetsUntil || outageAt(p.outages, point.time) != nil {
			continue
		}
		if i == p.chosen {
			return chosen, p.first, nil
		}
		if earlier := p.source.read(ctx, &point); !errors.As(earlier.err, new(*Damage)) {
			return earlier.Contents, point.restorePoint.First, earlier.err
		}
	}
	return new(archive.Contents), 0, nil
}
