package sim

import (
	"errors"
	"slices"
	"strconv"

	"github.com/millrace/millrace/integration/tables"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// messageAt describes a message for package tables. Its uid stands for its value.
func (t *compactTopics) messageAt(offset chunk.Offset, uid uint64) tables.Message {
	u := &t.w.load.uids[uid]
	m := tables.Message{Offset: uint64(offset), Key: []byte(u.key)}
	if !u.deletes {
		m.Value = strconv.AppendUint(nil, uid, 10)
	}
	return m
}

// appendChunk appends a chunk's messages from an offset on.
func (t *compactTopics) appendChunk(got []tables.Message, v *segstore.View, from chunk.Offset) []tables.Message {
	t.w.checker.messages(v, func(offset chunk.Offset, uid uint64, _ []byte) {
		if offset >= from {
			got = append(got, t.messageAt(offset, uid))
		}
	})
	return got
}

// check compares messages with the committed ones from first up to next. It ignores those that retention has deleted.
func (t *compactTopics) check(s *stream, got []tables.Message, first, next chunk.Offset) error {
	for offset := len(t.written); offset < len(s.ghost.uids); offset++ {
		t.written = append(t.written, t.messageAt(chunk.Offset(offset), s.ghost.uids[offset]))
	}
	got = slices.DeleteFunc(got, func(m tables.Message) bool { return m.Offset < uint64(first) })
	return t.written.Check(got, uint64(first), uint64(next))
}

// checkChanged checks a log after a start, after a segment was replaced, and while it copies thinned chunks.
func (t *compactTopics) checkChanged(n *node, s *stream, g *replicaGhost, log *segstore.Log) {
	shape := uint64(n.life)
	next := log.First()
	for _, x := range log.Segments() {
		if x.Size > 0 && x.BaseOffset != next {
			t.w.violate("I24", "%s has a segment of %s at offset %d, after one that ends at %d", n.id, s, x.BaseOffset, next)
		}
		next = x.NextOffset
		if x.IsThinned() || x.Generation > 0 {
			shape = shape*1_000_003 + uint64(x.Generation)<<40 + uint64(x.LastLSN)
		}
	}
	if shape != g.shape {
		g.shape = shape
		t.checkLog(n, s, log)
	}
}

// checkLog checks that no chunk has lost a tombstone whose value an earlier one may hold (T4), and that a log which
// reaches its horizons has the right table (T1). It reads the chunks, and trusts no summary.
func (t *compactTopics) checkLog(n *node, s *stream, log *segstore.Log) {
	w := t.w
	reader := log.AttachLSN(log.LogStart().LSN)
	defer reader.Close()
	var got []tables.Message
	next := log.First()
	clean := chunk.OffsetMax
	var horizon chunk.Offset
	for w.failure == nil {
		v, ok, err := reader.Next(log.Tail().LSN)
		if err != nil {
			return // told elsewhere
		}
		h := v.Header
		if !ok || h.LSN > s.ghost.commit || h.Tail() != s.ghost.at[h.LSN-1].tail {
			v.Release()
			break
		}
		if h.Thin.Purge > clean {
			w.violate("T4", "%s has purged tombstones of %s up to offset %d, and is clean only up to %d", n.id, s, h.Thin.Purge, clean)
		}
		if h.Thin.Purge > 0 {
			w.reach(markPurged)
		}
		if h.Type == chunk.User {
			got = t.appendChunk(got, &v, 0)
			next = h.Next()
			horizon = max(horizon, h.Thin.Horizon)
		}
		if h.Messages() > 0 {
			clean = min(clean, max(h.Start(), h.Thin.Horizon))
		}
		v.Release()
	}
	if next < horizon {
		w.reach(markInconsistent)
		w.faults.mayCrashLeader(s, 100, 0)
		if _, _, p := n.replica(s); p != nil && s.ghost.leaders[p.Promise()] == p {
			w.violate("T1", "%s leads %s with a log that ends at %d, before its horizon %d", n.id, s, next, horizon)
		}
	} else if err := t.check(s, got, log.First(), next); err != nil {
		w.violate("T1", "the log of %s on %s: %v", s, n.id, err)
	}
	hasty := tableReader{w: w, stream: s}
	if hasty.attach(n) {
		hasty.readOn(len(s.ghost.at) + 1)
	}
}

// mayEmpty reports whether a replica may drop committed chunks that it holds up to an LSN. A majority without it must
// have committed more.
func (t *compactTopics) mayEmpty(s *stream, log *segstore.Log, held chunk.LSN) bool {
	return t != nil && log.Tail().LSN < log.LogStart().LSN && s.ghost.commit > held
}

// tableReader reads one replica from its start to its end, and must then have the stream's table (T3).
type tableReader struct {
	w      *World
	stream *stream

	node    *node
	life    int
	replica *replication.Replica
	reader  *segstore.Reader // nil between two readings
	began   int64
	next    chunk.Offset
	got     []tables.Message
}

func (r *tableReader) String() string     { return "table reader" }
func (r *tableReader) settled() bool      { return true }
func (r *tableReader) moves(_, _ *stream) {}

func (r *tableReader) act() {
	if r.reader != nil || r.attach(r.w.anyNode()) {
		r.readOn(int(r.w.between(10, 100)))
	}
}

// attach takes any replica that lets it, as a node does if no other one answers.
func (r *tableReader) attach(n *node) bool {
	replica, log, _ := n.replica(r.stream)
	if log == nil {
		return false
	}
	reader, err := replica.Attach(segstore.Spec{Kind: segstore.First})
	if err != nil {
		return false
	}
	*r = tableReader{w: r.w, stream: r.stream, node: n, life: n.life, replica: replica, reader: reader, began: r.w.now}
	return true
}

func (r *tableReader) readOn(chunks int) {
	w := r.w
	for range chunks {
		if !r.node.lives(r.life) || w.failure != nil {
			r.reader = nil
			return
		}
		commit, end := r.replica.Committed()
		v, ok, err := r.reader.Next(commit)
		if ok {
			r.got = w.tables.appendChunk(r.got, &v, r.next)
			r.next = v.Header.Next()
			v.Release()
			continue
		}
		hasFaults := w.opts.diskEvery > 0 || r.node.dead || w.faults.corruptible == r.node
		if err == nil {
			r.finish(end)
		} else if !hasFaults && !errors.Is(err, segstore.ErrClosed) {
			w.violate("I26", "a table reader at %s: %v", r.node.id, err)
		}
		r.reader.Close()
		r.reader = nil
		return
	}
}

func (r *tableReader) finish(end chunk.Offset) {
	w := r.w
	log, _ := r.replica.Inspect()
	inTime := w.now-r.began < r.stream.settings.Log.Cleaning.TombstoneMillis*millisecond
	if log == nil || !inTime || r.reader.Jumps() > 0 || r.next != end {
		return
	}
	if w.now > r.began && log.Cleaned().Horizon > 0 {
		w.reach(markTableRead)
	}
	if err := w.tables.check(r.stream, r.got, log.First(), end); err != nil {
		w.violate("T3", "a reader of %s at %s: %v", r.stream, r.node.id, err)
	}
}
