package check

import (
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/segstore/retention"
)

// replicasAgree is V17. Retention may have got further on one replica than on another.
func replicasAgree(v *resultBuilder, s *stream) {
	if len(s.replicas) == 0 {
		v.failAt(s.finished, "no replica was read at the end")
		return
	}
	for i, a := range s.replicas {
		v.Judged++
		for _, b := range s.replicas[:i] {
			shared := func(c history.Chunk) bool { return c.Base >= max(a.First, b.First) }
			if a.Next != b.Next || a.Tail != b.Tail {
				v.failAt(s.finished, "%s ends at offset %d (%s), and %s at %d (%s)", a.Node, a.Next, a.Tail, b.Node, b.Next, b.Tail)
			} else if !slices.Equal(filter(a.Chunks, shared), filter(b.Chunks, shared)) {
				v.failAt(s.finished, "%s and %s have different chunks", a.Node, b.Node)
			}
		}
	}
}

// trackingAgrees is V18.
func trackingAgrees(v *resultBuilder, s *stream) {
	for _, r := range s.replicas {
		v.Judged += len(r.Offsets) + len(r.Sequences)
		if first := s.replicas[0]; !maps.Equal(r.Offsets, first.Offsets) || !maps.Equal(r.Sequences, first.Sequences) {
			v.failAt(s.finished, "%s has the offsets %v and sequences %v, but %s has %v and %v",
				r.Node, r.Offsets, r.Sequences, first.Node, first.Offsets, first.Sequences)
		}
		if first := s.replicas[0]; !maps.Equal(r.Kafka, first.Kafka) {
			v.failAt(s.finished, "%s has the metadata and batches %.80q, but %s has %.80q", r.Node, r.Kafka, first.Node, first.Kafka)
		}
		written := map[history.Kind]map[string]uint64{history.Query: r.Offsets, history.Sequence: r.Sequences}
		for _, q := range slices.Concat(s.ops[history.Query], s.ops[history.Sequence]) {
			if q.Client == history.Final && q.Node == r.Node && succeeded(q) && q.Value != written[q.Kind][q.Reference] {
				v.fail(ops{q}, "%s answered %d for %q, but its log has %d", r.Node, q.Value, q.Reference, written[q.Kind][q.Reference])
			}
		}
	}
}

// chunksUnchanged is V19. It compares the files with the first delivery of each chunk.
func chunksUnchanged(v *resultBuilder, s *stream) {
	compacted := slices.ContainsFunc(s.leaders, func(l *history.Leader) bool { return l.Compactions > 0 })
	first := map[uint64]*history.Op{}
	for offset, e := range entries(s.ops[history.Deliver]...) {
		if e.op.HasStoredChunk() && first[offset] == nil {
			first[offset] = e.op
		}
	}
	for _, r := range s.replicas {
		for i, c := range r.Chunks {
			d := first[c.Base]
			if d != nil && compacted {
				v.Judged++
			}
			if d != nil && d.Chunk != c {
				v.fail(ops{d}, "the chunk %+v was delivered, but %s has %+v", d.Chunk, r.Node, c)
			}
			if i > 0 && c.Timestamp < r.Chunks[i-1].Timestamp {
				v.failAt(s.finished, "the timestamps on %s decrease at offset %d", r.Node, c.Base)
			}
		}
	}
}

// filesVerify is V20.
func filesVerify(v *resultBuilder, s *stream) {
	for _, r := range s.replicas {
		v.Judged++
		if r.Problem != "" {
			v.failAt(s.finished, "node %s: %s", r.Node, r.Problem)
		}
	}
}

const (
	// framingBytesMax bounds the bytes that retention counts for a message besides its body.
	framingBytesMax = 64
	// overdueSamplesMax is a minute of samples, or six times the default retention.interval.
	overdueSamplesMax = 60
)

// mayStartAt reports whether the stream's limits or the operator's commands allow that all messages
// below an offset are gone at a given time.
func (s *stream) mayStartAt(first uint64, at time.Duration) bool {
	return first == 0 || s.exceeds(history.Limits{BytesMax: s.BytesMax, AgeMax: s.AgeMax}, first, at) ||
		slices.ContainsFunc(s.grants, func(g grant) bool { return g.names(first, at) || s.limitsAllow(g, first, at) })
}

// exceeds reports whether all messages below an offset may exceed limits at a given time. The log
// can hold only messages that were sent, which bounds its size and ages.
func (s *stream) exceeds(limits history.Limits, first uint64, at time.Duration) bool {
	sentBy := func(t time.Duration) uint64 {
		return uint64(sort.Search(len(s.sent), func(i int) bool { return s.sent[i].sent.Start > t }))
	}
	if limits.AgeMax > 0 && first <= sentBy(at-limits.AgeMax+retention.ClockSlack*time.Millisecond) {
		return true
	}
	next := sentBy(at)
	if limits.BytesMax == 0 || first > next {
		return false
	}
	bytesFrom := func(offset uint64) uint64 { return (next - offset) * (s.MessageBytes + framingBytesMax) }
	// Retention removes whole segments or parts, and the last chunk of a segment may exceed its size.
	return bytesFrom(first)+2*s.SegmentBytes > limits.BytesMax || slices.ContainsFunc(s.parts, func(p *history.Part) bool {
		return p.First < first && first <= p.Next && bytesFrom(p.First) > limits.BytesMax
	})
}

// retained is V21.
func retained(v *resultBuilder, s *stream) {
	overdue := 0
	for _, l := range s.leaders {
		if s.BytesMax > 0 || s.AgeMax > 0 || s.Operated {
			v.Judged++
		}
		if !s.mayStartAt(l.First, l.At) {
			v.failAt(l.At, "%s has removed the messages below offset %d too early; the stream ends at %d", l.Node, l.First, l.Next)
		}
		oldest := s.at(l.First) // its segment spans a quarter of the age limit
		tooOld := s.AgeMax > 0 && oldest != nil && oldest.confirmed != nil && l.At-oldest.confirmed.End > s.AgeMax*5/4
		tooLarge := s.BytesMax > 0 && l.Bytes > s.BytesMax+s.SegmentBytes
		if !tooOld && !tooLarge {
			overdue = 0
			continue
		}
		overdue++
		if overdue == overdueSamplesMax {
			v.failAt(l.At, "%s still keeps %d bytes from offset %d on, a minute after they exceeded the limit", l.Node, l.Bytes, l.First)
		}
	}
}

// oneLeader is V22. Nodes forward publishes, so a client cannot see which node confirms. The checker
// uses the nodes' own claims.
func oneLeader(v *resultBuilder, s *stream) {
	for _, claims := range groupBy(s.leaders, func(l *history.Leader) uint64 { return l.Epoch }) {
		v.Judged++
		if i := slices.IndexFunc(claims, func(l *history.Leader) bool { return l.Node != claims[0].Node }); i >= 0 {
			v.failAt(claims[i].At, "%s and %s both led epoch %d", claims[0].Node, claims[i].Node, claims[i].Epoch)
		}
	}
}
