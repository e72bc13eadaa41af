package client

import (
	"cmp"
	"context"
	"errors"

	"github.com/millrace/millrace/wire"
)

// timeline tells which history a stream's offsets belong to; see wire.StatTimeline. It is zero if the
// broker does not say.
type timeline struct {
	id, incarnation int64
	forked, mirror  bool
}

var (
	errForked  = errors.New("the stream was restored, recovered or promoted by force")
	errStandby = errors.New("the address leads to another site, where the stream is a mirror")
)

func (c *Conn) timeline(ctx context.Context, stream string) (timeline, error) {
	stats, err := c.Stats(ctx, stream)
	return timelineIn(stats), err
}

func timelineIn(stats map[string]int64) timeline {
	return timeline{
		id:          cmp.Or(stats[wire.StatTimeline], stats[wire.StatIncarnation]),
		incarnation: stats[wire.StatIncarnation],
		forked:      stats[wire.StatForked] == 1,
		mirror:      stats[wire.StatMirror] == 1,
	}
}

// continues returns nil if a position from an earlier connection is still valid.
func (t timeline) continues(earlier timeline) error {
	otherStream := t.id != 0 && earlier.id != 0 && t.incarnation != earlier.incarnation
	switch {
	case otherStream && t.id != earlier.id && !t.forked:
		return ErrStreamReplaced
	case otherStream && t.mirror:
		return errStandby // its promotion decides whether the position holds
	case t.id != earlier.id && t.forked:
		return errForked
	}
	return nil
}

// checkTimeline returns nil if a position on an earlier timeline is valid at this broker.
func (c *Conn) checkTimeline(ctx context.Context, stream string, earlier timeline) error {
	now, err := c.timeline(ctx, stream)
	if err != nil {
		return err
	}
	return now.continues(earlier)
}
