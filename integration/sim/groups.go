package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// group commits offsets with metadata under one name, as a Kafka group does. Now and then a stream client or an
// operator changes the same name. groups_history.go says which values the name may then have.
type group struct {
	w       *World
	name    string
	stream  *stream
	history *history
	// busyUntil is when the client gives up waiting for its last request.
	busyUntil int64
	// A group that stops does so once the committed chunks show it in use for longer than the passers-by.
	stops, stopped bool
}

// requestTimeout is how long a Kafka client waits for an answer.
const requestTimeout = 400 * millisecond

func (g *group) join(s *stream) {
	g.stream = s
	g.history = &history{evicts: g.w.opts.capsNames()}
	g.busyUntil = 0
	g.stopped = false
	s.groups = append(s.groups, g)
}

func (g *group) moves(from, to *stream) {
	if g.stream == from {
		from.groups = nil
		g.join(to)
	}
}

func (g *group) String() string { return fmt.Sprintf("group %s of %s", g.name, g.stream) }

func (g *group) settled() bool {
	return !slices.ContainsFunc(g.history.changes, func(c *change) bool { return c.ended == open && c.at.node.lives(c.at.life) })
}

func (g *group) act() {
	w := g.w
	// Most values stay the last for a while, so that their loss shows.
	if g.stopped || w.now < g.busyUntil || !w.chance(250) {
		return
	}
	if !w.calm && w.chance(500) && g.repeatAtDeposed() {
		return
	}
	n, r, e := w.load.leading(g.stream)
	if n == nil {
		return
	}
	at := leaderEpoch{n, n.life, e}
	switch d := w.rng.IntN(100); {
	case d < 35 || w.calm:
		g.query(r, at)
	case d < 80:
		g.commit(r, at, g.drawCommit())
	case d < 95:
		g.store(r, at, g.drawOffset())
	default:
		g.set(r, at, g.drawOffset())
	}
}

// drawOffset mostly moves on. It also stays, and rewinds to offsets that have had metadata.
func (g *group) drawOffset() chunk.Offset {
	last := max(g.history.last().offset, bookmarkBase)
	switch d := g.w.rng.IntN(100); {
	case d < 55:
		return last + 1
	case d < 85:
		return last
	}
	return max(last-chunk.Offset(g.w.between(1, 3)), bookmarkBase)
}

func (g *group) drawCommit() position {
	p := position{offset: g.drawOffset()}
	switch d := g.w.rng.IntN(100); {
	case d < 20: // without metadata
	case d < 45:
		p.metadata = g.history.last().metadata
	case d < 95:
		p.metadata = fmt.Sprint(g.name, "/", len(g.history.changes))
	default:
		p.metadata = fmt.Sprint(g.name, "/", len(g.history.changes))
		p.metadata += strings.Repeat(".", g.w.rng.IntN(tracking.MetadataLengthMax-len(p.metadata)+1))
	}
	return p
}

// repeatAtDeposed rewinds to the very value that a deposed leader has in its log. That leader has nothing to write,
// so only a round of checks can tell it that it must not acknowledge the commit.
func (g *group) repeatAtDeposed() bool {
	n, r, e := g.w.load.deposed(g.stream)
	if n == nil {
		return false
	}
	log, _ := r.Inspect()
	logged := positionIn(log.Tracking(), g.name)
	if logged == nowhere || logged == positionIn(g.stream.ghost.tracking, g.name) {
		return false
	}
	if commit, _ := r.Committed(); commit == log.Tail().LSN {
		g.w.reach(markCommitAtDeposed)
	}
	g.commit(r, leaderEpoch{n, n.life, e}, logged)
	return true
}

func (g *group) commit(r *replication.Replica, at leaderEpoch, p position) {
	w := g.w
	w.stats.Commits++
	w.log("offset", "%s commits %v at %s e%d", g, p, at.node.id, at.epoch)
	if was := positionIn(g.stream.ghost.tracking, g.name); was == p {
		w.reach(markCommitRepeated)
	} else if was.offset == p.offset {
		w.reach(markOnlyMetadata)
	}
	r.CommitOffset(at.epoch, g.name, p.offset, p.metadata, g.await(&change{position: p, at: at}))
}

// set is an operator's change, which clears the metadata even if the offset stays.
func (g *group) set(r *replication.Replica, at leaderEpoch, offset chunk.Offset) {
	g.w.log("offset", "an operator sets %s to %v at %s e%d", g, position{offset: offset}, at.node.id, at.epoch)
	if was := positionIn(g.stream.ghost.tracking, g.name); was.offset == offset && was.metadata != "" {
		g.w.reach(markOperatorClears)
	}
	done := g.await(&change{position: position{offset: offset}, at: at})
	r.BeginChangeTracking([]replication.TrackingChange{{Reference: g.name, Offset: offset}}, func(_ []string, err error) { done(err) })
}

// store is a stream client's store, which has no answer.
func (g *group) store(r *replication.Replica, at leaderEpoch, offset chunk.Offset) {
	if r.StoreOffset(g.name, offset) != nil {
		return
	}
	c := &change{position: position{offset: offset}, at: at, isStore: true}
	g.w.stats.Stores++
	g.w.log("offset", "a stream client stores %v for %s at %s e%d", c.position, g, at.node.id, at.epoch)
	if was := positionIn(g.stream.ghost.tracking, g.name); was.metadata != "" && was.offset != offset {
		g.w.reach(markStoreClears)
	}
	g.history.begin(c)
	g.history.end(c)
}

// await records a change, and returns the function that takes its answer.
func (g *group) await(c *change) func(error) {
	w := g.w
	s := g.stream
	h := g.history
	h.begin(c)
	g.busyUntil = w.now + requestTimeout
	return func(err error) {
		if !c.at.node.lives(c.at.life) || s.deleted {
			return
		}
		if c.ended != open {
			w.violate("L2", "%s: the change to %v gets a second answer", g, c.position)
		}
		h.end(c)
		g.busyUntil = 0
		w.log("offset", "%s: %v is answered: %v", g, c.position, err != nil)
		if err != nil {
			return
		}
		w.checker.observeCommit(c.at.node, s)
		h.acknowledge(c)
		if got := positionIn(s.ghost.tracking, g.name); !g.allows(c, got) {
			w.violate("I34", "%s: %s acknowledges %v in epoch %d, but the committed chunks have %v", g, c.at.node.id, c.position, c.at.epoch, got)
		}
	}
}

func (g *group) query(r *replication.Replica, at leaderEpoch) {
	w := g.w
	s := g.stream
	since := g.history.acknowledged
	if at.epoch < s.ghost.epoch() { // a deposed leader may answer what was once true (F3)
		since = nil
	}
	w.stats.Queries++
	r.BeginQueryOffsetCommit(g.name, func(stored tracking.StoredOffset, ok bool, err error) {
		if err != nil || !at.node.lives(at.life) || s.deleted {
			return
		}
		got := nowhere
		if ok {
			got = position{stored.Offset, stored.Metadata}
		}
		if since != nil && since.at.epoch < at.epoch && since.metadata != "" && got == since.position {
			w.reach(markMetadataLater)
		}
		g.check(since, got, "the answers of "+string(at.node.id))
	})
}

// checkCommitted looks at the name after each committed chunk.
func (g *group) checkCommitted(h *chunk.Header) {
	stored, has := g.stream.ghost.tracking.Offset([]byte(g.name))
	if stored.Metadata != "" && h.Type == chunk.Snapshot {
		g.w.reach(markMetadataInSnapshot)
	}
	stats := g.stream.ghost.tracking.Stats()
	if stored.Metadata != "" && stats.Offsets == stats.OffsetsMax {
		g.w.reach(markMetadataAtCap)
	}
	if g.stopped && !has {
		g.w.violate("I34", "%s has stopped, and names that were stored only once have pushed out its offset", g)
	}
	if g.stopped && stats.Offsets == stats.OffsetsMax {
		g.w.reach(markStoppedAtCap)
	}
	g.stopped = g.stops && stored.Use.Length() > 0
	g.check(g.history.acknowledged, positionIn(g.stream.ghost.tracking, g.name), "the committed chunks")
}

// check compares a value with the history. since is the acknowledged change that it must not precede, or nil.
func (g *group) check(since *change, got position, where string) {
	h := g.history
	switch {
	case got.metadata != "" && !h.hasCommitted(got):
		g.w.violate("I35", "%s: %s have %v, which nobody has committed", g, where, got)
	case since == nil, g.allows(since, got):
	case got.offset == since.offset && got.metadata == "":
		g.w.violate("I35", "%s: %s have lost the metadata of %v, acknowledged in epoch %d", g, where, since.position, since.at.epoch)
	case got.metadata != "" && h.allows(since, position{offset: got.offset}):
		g.w.violate("I35", "%s: %s have %v, whose metadata should be cleared", g, where, got)
	default:
		g.w.violate("I34", "%s: %s have %v, but %s has acknowledged %v in epoch %d", g, where, got, since.at.node.id, since.position, since.at.epoch)
	}
}

// allows is history.allows with one exception: a leader that is fenced can't wait for a poll, and may then
// evict a name in use (F10).
func (g *group) allows(since *change, got position) bool {
	mayBeEvicted := g.history.evicts && len(g.stream.ghost.leaders) > 1
	if got == nowhere {
		return mayBeEvicted
	}
	return g.history.allows(since, got)
}
