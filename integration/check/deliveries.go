package check

import (
	"slices"
	"time"

	"github.com/millrace/millrace/integration/history"
)

// readersAgree is V6.
func readersAgree(v *resultBuilder, s *stream) {
	for offset, e := range entries(s.ops[history.Deliver]...) {
		other, ok := s.log[offset]
		if !ok || other.op == e.op {
			continue
		}
		v.Judged++
		if e.id != other.id || !s.chunksAgree(e.op, other.op) {
			v.fail(ops{e.op, other.op}, "two readers got different bytes at offset %d: %v and %v", offset, e, other)
		}
	}
	// The log may have the whole chunk where two readers got its tail, so those are compared with each other.
	first := map[[2]uint64]*history.Op{}
	for _, d := range filter(s.ops[history.Deliver], (*history.Op).HasStoredChunk) {
		span := [2]uint64{d.Chunk.Base, d.Chunk.Records}
		if other := first[span]; other == nil {
			first[span] = d
		} else if d.Chunk.CRC != other.Chunk.CRC {
			v.fail(ops{d, other}, "two readers got different bytes for the chunk at offset %d", d.Chunk.Base)
		}
	}
}

// chunksAgree reports whether two deliveries of one offset can come from one stored chunk.
func (s *stream) chunksAgree(a, b *history.Op) bool {
	if !a.HasStoredChunk() || !b.HasStoredChunk() {
		return true
	}
	return a.Chunk.CRC == b.Chunk.CRC || s.trimmedFrom(a, b) || s.trimmedFrom(b, a)
}

// trimmedFrom reports whether a trim explains why tail has only the end of longer's chunk. If a stream starts inside a
// chunk, a new subscription gets that chunk from its own first offset on, with a new checksum.
func (s *stream) trimmedFrom(tail, longer *history.Op) bool {
	t, l := tail.Chunk, longer.Chunk
	isTail := t.Base > l.Base && t.Base+t.Records == l.Base+l.Records && t.Epoch == l.Epoch && t.Timestamp == l.Timestamp
	return isTail && slices.ContainsFunc(s.grants, func(g grant) bool {
		cuts := l.Base < g.Preview.Keeps || s.beginsAfter(g, longer) // longer may be a tail too
		return cuts && s.beginsAfter(g, tail)
	})
}

// beginsAfter reports whether g is a trim, and a delivery's chunk begins where its subscription starts under that trim.
func (s *stream) beginsAfter(g grant, d *history.Op) bool {
	start := g.Preview.Keeps
	if i := slices.IndexFunc(s.ops[history.Subscribe], func(op *history.Op) bool { return op.Session == d.Session }); i >= 0 {
		start = max(start, s.ops[history.Subscribe][i].Offset)
	}
	return g.Preview.Limits == nil && g.Start <= d.End && d.Chunk.Base == start
}

// noneRevoked is V11.
func noneRevoked(v *resultBuilder, s *stream) {
	for offset, e := range entries(s.ops[history.Deliver]...) {
		v.Judged++
		if s.log[offset].id != e.id {
			v.fail(ops{e.op, s.log[offset].op}, "%v was delivered at offset %d, but is not there at the end", e, offset)
		}
	}
}

// subscriptions returns the operations of each subscription: its Subscribe, then its deliveries.
func (s *stream) subscriptions() []ops {
	return groupBy(slices.Concat(s.ops[history.Subscribe], s.ops[history.Deliver]), func(op *history.Op) uint32 { return op.Session })
}

// due returns the offset that should follow a Subscribe or a delivery.
func due(op *history.Op) uint64 { return op.Offset + op.Count() }

// offsetsIncrease is V9.
func offsetsIncrease(v *resultBuilder, s *stream) {
	for _, sub := range s.subscriptions() {
		for i, d := range sub[1:] {
			v.Judged++
			if d.Offset < due(sub[i]) {
				v.fail(ops{d, sub[i]}, "%s got offset %d when %d was due", d.Client, d.Offset, due(sub[i]))
			}
		}
	}
}

// noneSkipped is V10.
func noneSkipped(v *resultBuilder, s *stream) {
	for _, sub := range s.subscriptions() {
		v.Judged += len(sub) - 1
		reportGaps(v, s, sub)
	}
}

func reportGaps(v *resultBuilder, s *stream, sub ops) {
	wanted := sub[0].Filter
	for i, d := range sub[1:] {
		for offset := due(sub[i]); offset < min(d.Offset, s.end); offset++ {
			m := s.at(offset)
			if (wanted == "" || m != nil && m.sent.Filter == wanted) && !s.mayStartAt(offset+1, d.End) {
				v.fail(ops{d, sub[i]}, "%s skipped offset %d", d.Client, offset)
				break
			}
		}
	}
}

// committedOffsets is V12. Each connection has one subscription at a time.
func committedOffsets(v *resultBuilder, s *stream) {
	for _, sub := range s.subscriptions() {
		for i, d := range sub[1:] {
			if d.Chunk.Records == 0 {
				continue
			}
			v.Judged++
			if least := max(sub[i].Value, d.Chunk.Base); d.Value < least || d.Value >= s.end {
				v.fail(ops{d, sub[i]}, "the committed offset is %d, but must be at least %d and below %d", d.Value, least, s.end)
			}
		}
	}
}

// groups is V25. A delivery can arrive late, so its time proves nothing. But a member was certainly
// active from its activation until the youngest message that it got was published. These periods
// must not overlap. A stream has one group.
func groups(v *resultBuilder, s *stream) {
	deactivated := map[uint32]*history.Op{}
	for _, op := range slices.Backward(s.ops[history.Unsubscribe]) {
		deactivated[op.Session] = op
	}
	var busyUntil time.Duration
	var proof *history.Op
	subs := s.subscriptions()
	slices.SortStableFunc(subs, func(a, b ops) int { return byStart(a[0], b[0]) })
	for _, sub := range subs {
		turn := sub[0]
		last := sub[len(sub)-1]
		if end := deactivated[turn.Session]; turn.Kind != history.Subscribe || end != nil && last.Start > end.End {
			v.fail(ops{last, end}, "a member got offset %d while it was not active", last.Offset)
		}
		if turn.Reference == "" || len(sub) == 1 {
			continue
		}
		v.Judged++
		reportGaps(v, s, sub)
		var until time.Duration
		for _, e := range entries(last) {
			if m := s.messages[e.id]; m != nil {
				until = max(until, m.sent.Start)
			}
		}
		if overlap := min(until, busyUntil) - turn.Start; overlap > 0 {
			v.fail(ops{turn, last, proof}, "the members on %s and %s were both active for %v", proof.Node, turn.Node, overlap)
		}
		if until > busyUntil {
			busyUntil = until
			proof = last
		}
	}
}
