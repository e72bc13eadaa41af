package restoring

import (
	"cmp"
	"context"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
)

// Summary says what a restore or a take-over of a folder would bring back.
type Summary struct {
	URL string `json:"url"`
	// LastUpload includes the lease, which a running cluster renews in every interval.
	LastUpload chunk.Timestamp `json:"last_upload_ms"`
	// Complete is the time up to which the folder has every change, except of streams with MayLack. It is 0 if unknown.
	Complete chunk.Timestamp `json:"complete_ms"`
	Bytes    uint64          `json:"bytes"`
	// Mirrors counts the streams that were mirrors, as those of a standby are.
	Mirrors int             `json:"mirrors"`
	Streams []StreamSummary `json:"streams"`
	// Left means that a take-over has left the folder, so commands read it only if their URL names it.
	Left bool `json:"left,omitempty"`
	// Damage names the first object that was needed, and could not be read.
	Damage string `json:"damage,omitempty"`
}

// StreamSummary describes one stream of a Summary.
type StreamSummary struct {
	VHost    string          `json:"vhost"`
	Name     string          `json:"name"`
	First    chunk.Offset    `json:"first_offset"`
	Next     chunk.Offset    `json:"next_offset"`
	Complete chunk.Timestamp `json:"complete_ms"`
	MayLack  string          `json:"may_lack,omitempty"`
}

// Summarize lists the folder and plans a restore. It checks no part's bytes. Errors: ErrStore.
func (s *Source) Summarize(ctx context.Context) (*Summary, error) {
	st, err := s.State(ctx, Query{Bounds: Bounds{Until: archive.Forever, Before: NoEnd}, SkipDamaged: true})
	if err != nil {
		return nil, err
	}
	aligned, err := st.Align(ctx)
	if err != nil {
		return nil, err
	}
	sum := &Summary{URL: s.String(), LastUpload: st.lastUpload(), Bytes: st.listing.bytes, Mirrors: st.lease.Mirrors, Streams: []StreamSummary{}}
	sum.Left = st.listing.own.Left()
	if aligned.Time != archive.Forever {
		sum.Complete = aligned.Time
	}
	if len(st.Damaged) > 0 {
		sum.Damage = st.Damaged[0].Error()
	}
	for _, stream := range st.Streams {
		p, err := st.Plan(ctx, stream)
		if err != nil {
			return nil, err
		}
		one := StreamSummary{MayLack: "the bucket has no object of it"}
		if p != nil {
			one = p.summary()
		}
		one.VHost = stream.VHost
		one.Name = stream.Name
		sum.Streams = append(sum.Streams, one)
	}
	for _, unsaved := range st.Skipped {
		sum.Streams = append(sum.Streams, StreamSummary{VHost: unsaved.VHost, Name: unsaved.Name, MayLack: unsaved.Reason})
	}
	return sum, nil
}

func (p *Plan) summary() StreamSummary {
	s := StreamSummary{First: p.first, Next: p.first, Complete: p.Complete, MayLack: p.Doubt()}
	for _, o := range p.pieces {
		if o.isGap() || o.flaw != "" {
			s.MayLack = cmp.Or(s.MayLack, o.damage(o.flaw).Error())
		}
		if o.isGap() && !p.isDamage(o.Range) {
			break
		}
		s.Next = o.Next
	}
	return s
}
