package catalog

import "slices"

// DeleteOrphans deletes the mirrors whose streams the source has deleted, at a planned switch. It promotes them first, so
// that an undelete brings back ordinary streams. Both happen in one step, because a repeated switch would not recognize a
// promoted stream, and would leave it. A super stream goes with its last partitions.
//
// It changes nothing unless all of the streams can be undeleted afterwards, because they may be the last copies.
type DeleteOrphans struct {
	Promotions []ChangeMirror `json:"promotions"`
	KeepMillis int64          `json:"keep-ms"`
}

func (*DeleteOrphans) kind() string { return "mirror.delete-orphans" }

func (c *DeleteOrphans) apply(e *edit) []Outcome {
	before := *e
	r := c.delete(e)
	if r != nil {
		*e = before
	}
	return singleResult(r)
}

func (c *DeleteOrphans) delete(e *edit) *Refusal {
	var streams []*Stream
	for _, p := range c.Promotions {
		if p.Step != MirrorPromote {
			return refuse(ErrBadArgument, "%q is no promotion", p.Step)
		}
		if r := p.apply(e)[0].Refusal; r != nil {
			return r
		}
		s, _ := e.Incarnation(p.Stream)
		streams = append(streams, s)
	}
	promoted := e.State
	for _, super := range promoted.superStreamsWithin(streams) {
		e.dropExchange(super.VHost, super.Name)
	}
	for _, s := range streams {
		e.dropStream(s)
	}
	e.keepDropped(&promoted, c.KeepMillis)
	for _, s := range streams {
		if _, kept := e.Deleted(s.Incarnation); !kept {
			return refuse(ErrNotKept, "%q could not be undeleted", s.Name)
		}
	}
	return nil
}

// superStreamsWithin returns the super streams that have partitions, and only among some streams.
func (s *State) superStreamsWithin(streams []*Stream) (supers []*SuperStream) {
	among := map[string]bool{}
	for _, stream := range streams {
		among[key(stream.VHost, stream.Name)] = true
	}
	for _, x := range s.exchanges.all() {
		stays := func(p Partition) bool { return !among[key(x.VHost, p.Stream)] }
		if x.IsSuperStream() && len(x.Partitions) > 0 && !slices.ContainsFunc(x.Partitions, stays) {
			supers = append(supers, x)
		}
	}
	return supers
}

func (a *auditor) deletedOrphans(c *DeleteOrphans) {
	for _, p := range c.Promotions {
		a.stream(p.Stream, DeletionEvent, "deleted stream", listed(finality(c.KeepMillis), "as its source had"))
	}
}
