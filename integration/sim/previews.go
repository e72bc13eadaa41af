package sim

import (
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// previews checks that a command deletes only what its dry run named (I32).
type previews struct {
	w  *World
	of map[*stream]*streamPreviews
}

type streamPreviews struct {
	named    chunk.Offset // dry runs have named all messages below it
	first    chunk.Offset // the highest start of any replica
	accepted []preview
	uses     []limitUse
}

// preview is the moment of a dry run of new limits.
type preview struct {
	limit  limit
	at     chunk.Timestamp
	commit chunk.LSN
}

// limitUse says until when a node's replica had a limit.
type limitUse struct {
	n     *node
	limit limit
	until int64
}

const (
	// stillUsed is the end of a use that lasts.
	stillUsed = 1 << 62
	// limitLingers is how long a deletion by an old limit may take to show.
	limitLingers = 300 * millisecond
	// ageSlackMS is how far the nodes' time may be from the true one.
	ageSlackMS = 200
)

func (p *previews) stream(s *stream) *streamPreviews {
	if p.of[s] == nil {
		p.of[s] = &streamPreviews{}
	}
	return p.of[s]
}

// accept notes a dry run whose command follows. l is nil for a trim.
func (p *previews) accept(s *stream, keeps chunk.Offset, l *limit) {
	known := p.stream(s)
	known.named = max(known.named, keeps)
	if l != nil {
		known.accepted = append(known.accepted, preview{*l, p.w.at(), s.ghost.commit})
	}
}

// used notes the limit that a node gives its replica.
func (p *previews) used(n *node, s *stream, l limit) {
	known := p.stream(s)
	at := slices.IndexFunc(known.uses, func(u limitUse) bool { return u.n == n && u.until == stillUsed })
	if at >= 0 && known.uses[at].limit == l {
		return
	}
	if at >= 0 {
		known.uses[at].until = p.w.now
	}
	known.uses = append(known.uses, limitUse{n, l, stillUsed})
}

// check looks at a replica whose log starts at an offset. Messages that no dry run named must have
// exceeded a limit only after that limit's dry run.
func (p *previews) check(n *node, s *stream, first chunk.Offset) {
	known := p.stream(s)
	before := known.first
	known.first = max(before, first)
	switch {
	case first <= before:
		return
	case first <= known.named:
		p.w.reach(markNamedGone)
		return
	}
	for _, use := range known.uses {
		if p.w.now-use.until < limitLingers && p.exceeds(s, use.limit, before, first) && !known.wasDue(&s.ghost, use.limit, first) {
			p.w.reach(markGoneSince)
			return
		}
	}
	p.w.violate("I32", "%s has given up %s up to offset %d, and the dry runs named only those below %d", n.id, s, first, known.named)
}

// exceeds reports whether the messages from one offset to another may be beyond a limit now.
func (p *previews) exceeds(s *stream, l limit, from, to chunk.Offset) bool {
	g := &s.ghost
	if l.age > 0 && int64(p.w.at()-g.chunkOf(to-1).stamp) > l.age.Milliseconds()-ageSlackMS {
		return true
	}
	var bytes int64
	for _, f := range g.written { // a leader also counts what is never committed
		if f.base >= from {
			bytes += f.bytes
		}
	}
	return l.bytes > 0 && bytes > l.bytes
}

// wasDue reports whether the unit that ends at an offset was beyond a limit at each of its dry runs.
// Retention adds ClockSlack to an age limit. A limit without a dry run comes from two commands that
// raced, and nothing was due then.
func (known *streamPreviews) wasDue(g *ghost, l limit, end chunk.Offset) (due bool) {
	last := g.chunkOf(end - 1)
	for _, dry := range known.accepted {
		if dry.limit != l {
			continue
		}
		if last.tail.LSN > dry.commit {
			return false
		}
		var bytes int64
		for _, f := range g.at[last.tail.LSN-1 : dry.commit] {
			bytes += f.bytes
		}
		due = l.bytes > 0 && bytes > l.bytes || l.age > 0 && int64(dry.at-last.stamp) > l.age.Milliseconds()+retention.ClockSlack+ageSlackMS
		if !due {
			return false
		}
	}
	return due
}

// chunkOf returns the committed chunk with the message at an offset.
func (g *ghost) chunkOf(offset chunk.Offset) facts {
	for _, f := range slices.Backward(g.at) {
		if f.kind == chunk.User && f.base <= offset {
			return f
		}
	}
	panic("sim: the offset is not committed")
}
