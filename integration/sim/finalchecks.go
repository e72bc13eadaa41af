package sim

import (
	"errors"
	"fmt"
	"path"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/offline"
)

// unsettled returns why the cluster has not converged, or "".
func (ck *checker) unsettled() string {
	w := ck.w
	for _, n := range w.nodes {
		if !n.up && (!w.vanished(n.id) || w.operators.replacing) {
			return fmt.Sprintf("%s is down", n.id)
		}
	}
	if why := w.operators.misplaced(); why != "" {
		return why
	}
	for _, s := range w.streams {
		if s.deleted {
			continue
		}
		if why := ck.unequal(s); why != "" {
			return fmt.Sprintf("%s: %s", s, why)
		}
	}
	for _, n := range w.nodes {
		for _, s := range w.streams {
			if s.deleted && n.up && n.store.Has(s.inc) {
				return fmt.Sprintf("%s still has the deleted %s", n.id, s)
			}
		}
	}
	for _, c := range w.load.clients {
		if !c.settled() {
			return fmt.Sprintf("%s waits", c)
		}
	}
	return ""
}

// unequal returns why a stream lacks a leader or equal replicas, or "".
func (ck *checker) unequal(s *stream) string {
	c, ok := ck.w.raft.truth.Incarnation(s.inc)
	if !ok || !c.Led() {
		return "no leader"
	}
	_, leaderLog, lead := ck.w.node(c.Leader.Node).replica(s)
	if lead == nil {
		return fmt.Sprintf("leader %s does not run", c.Leader.Node)
	}
	l, leads := lead.Leading()
	if !leads || !l.Ready() || l.Epoch() != c.Epoch {
		return fmt.Sprintf("%s does not lead epoch %d: %v", c.Leader.Node, c.Epoch, lead.Role())
	}
	for _, r := range c.Replicas {
		_, log, p := ck.w.node(r.Node).replica(s)
		switch {
		case ck.w.vanished(r.Node) && !r.Leaving && r.Voter: // no node is free to replace it
			continue
		case p == nil:
			return fmt.Sprintf("%s does not run: %s", r.Node, ck.w.node(r.Node).whyNot(s))
		case r.NonVoting || !r.Voter || r.Leaving:
			return fmt.Sprintf("%s is not what it is to be: %+v", r.Node, r)
		case log.Tail() != leaderLog.Tail() || log.Durable() != log.Tail():
			return fmt.Sprintf("%s is at %v, durable %v, the leader %s at %v", r.Node, log.Tail(), log.Durable(), c.Leader.Node, leaderLog.Tail())
		}
		if commit, _ := p.Commit(); commit != leaderLog.Tail().LSN {
			return fmt.Sprintf("%s knows %d committed of %d", r.Node, commit, leaderLog.Tail().LSN)
		}
	}
	return ""
}

// whyNot tells why a replica does not run.
func (n *node) whyNot(s *stream) string {
	if !n.up {
		return "its node is down"
	}
	if r, ok := n.repl.Replica(s.inc); ok {
		return fmt.Sprint(r.Stats().Err)
	}
	return "there is none"
}

// finish compares every final log with the ghost.
func (ck *checker) finish() {
	w := ck.w
	if w.opts.faultless && w.stats.Elections > len(w.streams) {
		w.violate("L3", "%d elections without a fault for %d streams", w.stats.Elections, len(w.streams))
	}
	for _, s := range w.living() {
		for _, id := range w.meta.members(s) {
			if w.vanished(id) {
				continue
			}
			n := w.node(id)
			_, log, _ := n.replica(s)
			ck.checkFold(n, s, log)
			ck.checkWhole(n, s, log)
			if w.tables != nil {
				w.tables.checkLog(n, s, log)
			}
			ck.checkFiles(n, s)
		}
	}
}

// checkWhole reads a log from its beginning: all committed messages from the log
// start on are there (I4, I19), and retention has taken no more than it may
// (I21).
func (ck *checker) checkWhole(n *node, s *stream, log *segstore.Log) {
	w := ck.w
	g := &s.ghost
	next := log.First()
	reader := log.AttachLSN(log.LogStart().LSN)
	defer reader.Close()
	for w.failure == nil {
		v, ok, err := reader.Next(g.commit)
		if err != nil {
			switch {
			case w.faults.corruptible == n && !n.scrubbed() && len(log.Integrity.Damaged()) == 0:
				w.violate("I26", "%s reads rot of %s that nobody has noticed: %v", n.id, s, err)
			case w.opts.diskEvery == 0 && w.faults.corruptible != n:
				w.violate("I26", "%s: %v", n.id, err)
			}
			return
		}
		if !ok {
			break
		}
		if v.Header.Type == chunk.User {
			if v.Header.Start() != next {
				w.violate("I4", "%s lacks offset %d of %s", n.id, next, s)
			}
			next = v.Header.Next()
			ck.messages(&v, func(offset chunk.Offset, uid uint64, _ []byte) {
				if int(offset) >= len(g.uids) || g.uids[offset] != uid {
					w.violate("I4", "%s holds message %d of %s at offset %d", n.id, uid, s, offset)
				}
			})
		}
		v.Release()
	}
	if w.failure == nil && int(next) != len(g.uids) {
		w.violate("I4", "%s holds %s up to offset %d, %d are committed", n.id, s, next, len(g.uids))
	}
	for _, x := range log.Segments() {
		if x.Generation > 0 {
			w.reach(markCompactedRead)
		}
		if x.GapOffsets > 0 && x.Generation > 0 {
			w.reach(markGapRewritten)
		} else if x.GapOffsets > 0 && x.DroppedLSN > 0 {
			w.reach(markGapInCompactedRange)
		}
	}
	ck.checkCounts(n, s, log)
	if log.First() > 0 {
		w.reach(markRetired)
	}
	most := s.settings.RetainBytes
	if most > 0 {
		most = max(most-g.lostBytes, 1)
	}
	if kept := g.kept(most); log.First() > kept && w.ages == nil && w.previews == nil && w.tables == nil {
		for _, u := range g.units {
			w.log("unit", "s%d from %d: %d bytes", s.index, u.first, u.bytes)
		}
		for _, x := range log.Segments() {
			w.log("segment", "%s s%d from %d at %d: %d bytes, unit start %v", n.id, s.index, x.BaseOffset, x.FirstLSN, x.UserBytes, x.UnitStart)
		}
		w.violate("I21", "%s has given up %s up to offset %d, its retention of %d bytes takes %d", n.id, s, log.First(), s.settings.RetainBytes, kept)
	}
}

// checkCounts compares the number of messages after some offsets with the ghost.
func (ck *checker) checkCounts(n *node, s *stream, log *segstore.Log) {
	r, _, _ := n.replica(s)
	var want uint64
	for o := log.Next(); ck.w.failure == nil && ck.w.opts.extended && o > log.First(); {
		o--
		if s.ghost.uids[o] != noMessage {
			want++
		}
		if o%16 != 0 && o != log.First() {
			continue
		}
		want := want
		if _, err := log.GapOffsets(o, log.Next()); errors.Is(err, segstore.ErrDamaged) && ck.w.faults.corruptible == n {
			want = uint64(log.Next() - o) // gaps then count as messages
		}
		if got := r.Count(o, log.Next()); got != want {
			ck.w.violate("I4", "%s counts %d messages of %s from offset %d on, and %d are committed", n.id, got, s, o, want)
		}
	}
}

// checkFiles compares the segment files with MANIFEST (I24).
func (ck *checker) checkFiles(n *node, s *stream) {
	w := ck.w
	if w.failure != nil || w.faults.corruptible == n || w.opts.diskEvery > 0 {
		return
	}
	for _, d := range n.store.List() {
		if d.Incarnation != s.inc {
			continue
		}
		in, err := offline.Inspect(n.mem, path.Join("d/streams", fmt.Sprintf("%s-%s", d.Hash, d.Incarnation)), s.inc)
		if err != nil {
			w.violate("I24", "%s: %s: %v", n.id, s, err)
			return
		}
		for _, x := range in.Segments {
			if len(x.Problems) > 0 {
				w.violate("I24", "%s: %s: segment %s: %v", n.id, s, x.File, x.Problems)
			}
		}
		if len(in.Segments) > 1 {
			w.reach(markInspected)
		}
	}
}

// kept is the first offset that retention by user bytes alone would keep.
func (g *ghost) kept(most int64) chunk.Offset {
	if len(g.units) == 0 || most == 0 {
		return 0
	}
	i := len(g.units) - 1
	bytes := g.units[i].bytes
	for i > 0 && bytes+g.units[i-1].bytes <= most {
		i--
		bytes += g.units[i].bytes
	}
	return g.units[i].first
}
