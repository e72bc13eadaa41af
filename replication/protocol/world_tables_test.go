package protocol

import "github.com/millrace/millrace/segstore/chunk"

// clean removes the messages that a tombstone below the newest committed snapshot deletes, and those tombstones too.
// The last message stays, and so do all until compaction has stripped them.
func (w *world) clean(p *peer) {
	d := p.d
	d.compact(p.r.Persistable(), w.wr)
	d.commit = max(d.commit, p.r.Persistable())
	var users []*entry
	for l := d.start.LSN; l <= d.tail(); l++ {
		if e := d.at(l); !e.gap && e.c.Type == chunk.User {
			if !e.stripped {
				break
			}
			users = append(users, e)
		}
	}
	if len(users) == 0 || !d.cleaned().Consistent(users[len(users)-1].c.Next()) {
		return
	}
	last := users[len(users)-1]
	goes := map[int]bool{}
	for _, e := range users[:len(users)-1] {
		goes[e.msg] = goes[e.msg] || e.deletes != 0
		goes[e.deletes] = true
	}
	horizon := last.c.Next()
	hole := Chunk{Offset: users[0].c.Offset, Before: users[0].c.Before}
	for _, e := range users {
		hole.Purge = max(hole.Purge, e.c.Purge)
		if goes[e.msg] && e != last {
			if e.deletes != 0 {
				hole.Purge = e.c.Next()
			}
			w.removed[e.msg] = true
			w.say("%s: drops message %d", p.id, e.msg)
			*e = entry{gap: true}
			continue
		}
		e.c.Flags |= chunk.FlagThinned
		e.c.Purge = hole.Purge
		e.horizon = horizon
		e.c.startAt(hole.Offset, hole.Before)
		for l := hole.LSN + 1; l <= e.c.LSN && e.c.GapOffsets > 0; l++ {
			delete(d.segs, l) // a hole lies within one segment
		}
		hole = Chunk{LSN: e.c.LSN, Offset: e.c.Next(), Before: e.c.After}
	}
}

// startAt moves the start of a chunk's hole.
func (c *Chunk) startAt(offset chunk.Offset, digest chunk.Digest) {
	c.GapOffsets += c.Offset - offset
	c.Offset = offset
	c.Before = digest
	if c.Purge <= offset {
		c.Purge = 0
	}
}

func (d *disk) cleaned() *chunk.Cleaned {
	var all chunk.Cleaned
	for l := d.start.LSN; l <= d.tail(); l++ {
		if e := d.at(l); !e.gap && e.c.Type == chunk.User {
			all.Add(e.c.Offset, e.c.Records, chunk.Thin{Horizon: e.horizon, Purge: e.c.Purge})
		}
	}
	return &all
}

// empty carries out OutEmpty. The new run begins when the step is over.
func (w *world) empty(p *peer) {
	w.say("%s: empties its log", p.id)
	p.d.truncate(p.d.start.LSN - 1)
	p.d.commit = p.d.tail()
	p.emptied = true
}

// checkDeleted checks that a log has no message whose tombstone it has passed over (T1).
func (w *world) checkDeleted(p *peer) {
	held := map[int]bool{}
	for l := p.d.start.LSN; l <= min(p.d.tail(), chunk.LSN(len(w.committed))); l++ {
		if e, g := p.d.at(l), &w.committed[l-1]; !e.gap {
			held[e.msg] = true
		} else if g.deletes != 0 && held[g.deletes] {
			w.fail("%s has message %d without its tombstone", p.id, g.deletes)
		}
	}
}
