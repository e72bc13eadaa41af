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
		otherCRC := e.op.HasStoredChunk() && other.op.HasStoredChunk() && e.op.Chunk.CRC != other.op.Chunk.CRC
		v.Judged++
		if e.id != other.id || otherCRC && !s.trimmedFrom(e.op, other.op) && !s.trimmedFrom(other.op, e.op) {
			v.fail(ops{e.op, other.op}, "two readers got different bytes at offset %d: %v and %v", offset, e, other)
		}
	}
}

// trimmedFrom reports whether part delivered what a trim has left of whole's chunk. If a stream starts inside a
// chunk, a new subscription gets the rest of that chunk, which has its own checksum.
func (s *stream) trimmedFrom(part, whole *history.Op) bool {
	p, w := part.Chunk, whole.Chunk
	return p.Base > w.Base && p.Base+p.Records == w.Base+w.Records && p.Epoch == w.Epoch && p.Timestamp == w.Timestamp &&
		slices.ContainsFunc(s.grants, func(g grant) bool {
			return g.Preview.Limits == nil && g.Preview.Keeps == p.Base && g.Start <= part.End
		})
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
