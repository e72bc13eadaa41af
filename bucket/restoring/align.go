package restoring

import (
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
)

// Each stream has restore points of its own, so one stream's stored offsets may be newer than another's
// messages. A consumer would then skip work whose results are lost. So a restore takes all messages,
// but the stored offsets of a time up to which every stream is complete.

// Alignment says which stored offsets are safe to restore.
type Alignment struct {
	// Time is when the definitions and all streams except those in Behind were complete.
	Time chunk.Timestamp
	// Behind are the streams that may lack messages from before Time, such as halted ones.
	Behind []Stream
}

// Align considers all streams of the state, because the others may be restored by another run.
// Errors: ErrStore.
func (st *State) Align(ctx context.Context) (Alignment, error) {
	if st.source.Aside || st.Unclaimed != nil { // without a claim, an idle stream looks like one that has lost changes
		return Alignment{Time: archive.Forever, Behind: st.Streams}, nil
	}
	a := Alignment{Time: st.Complete}
	for _, stream := range st.Streams {
		switch p, err := st.Plan(ctx, stream); {
		case err != nil && !errors.Is(err, ErrRestorePointGone):
			return a, err
		case p == nil || p.Doubt() != "":
			a.Behind = append(a.Behind, stream)
		case !p.Deleted:
			a.Time = min(a.Time, p.Complete)
		}
	}
	return a, nil
}

// LimitOffsets makes Scan return no stored offset that is above the consumer's offset at a time.
func (p *Plan) LimitOffsets(at chunk.Timestamp) { p.offsetsUntil = at }

// limitedOffsets passes over damaged restore points, because older offsets only repeat more work.
func (p *Plan) limitedOffsets(ctx context.Context, newest []archive.Offset) ([]archive.Offset, error) {
	if p.Saved <= p.offsetsUntil || len(newest) == 0 {
		return newest, nil
	}
	for _, point := range slices.Backward(p.restorePoints[:p.chosen]) {
		if point.time > p.offsetsUntil {
			continue
		}
		earlier := p.source.read(ctx, &point)
		if earlier.err == nil {
			return archive.Lower(newest, earlier.Offsets, p.first), nil
		}
		if _, damaged := errors.AsType[*Damage](earlier.err); !damaged {
			return nil, earlier.err
		}
	}
	return archive.Lower(newest, nil, p.first), nil
}
