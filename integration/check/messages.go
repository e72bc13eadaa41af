package check

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/integration/history"
)

// noneLost is V1. A confirm that names an offset promises that place too. Kafka's confirms must name one.
func noneLost(v *resultBuilder, s *stream) {
	requireStored(v, s, s.sent)
	for _, p := range s.ops[history.Publish] {
		if s.Kafka && succeeded(p) && p.Value == 0 {
			v.fail(ops{p}, "%v was confirmed without an offset", id{p.Messages[0].Producer, p.Messages[0].First})
		}
	}
	for offset, m := range s.stored() {
		if m.confirmed == nil || m.confirmed.Value == 0 {
			continue
		}
		if told := m.confirmed.Value - 1 - (m.confirmed.Messages[0].Last() - m.number); told != offset {
			v.fail(ops{m.confirmed, m.stored}, "%v was confirmed for offset %d, but is at %d", m, told, offset)
		}
	}
}

// duplicatesStored is V5.
func duplicatesStored(v *resultBuilder, s *stream) {
	requireStored(v, s, filter(s.sent, func(m *message) bool { return m.repeated }))
}

// requireStored reports the confirmed messages that the log lacks. A message is excused if it fits
// into a hole: a range that retention removed before anybody read it.
func requireStored(v *resultBuilder, s *stream, messages []*message) {
	type gap struct{ before, after *message }
	var gaps []gap
	var next uint64
	for _, offset := range append(slices.Clip(s.offsets), s.end) {
		if offset > next && s.mayStartAt(offset, s.finished) {
			gaps = append(gaps, gap{s.at(next - 1), s.at(offset)})
		}
		next = offset + 1
	}
	for _, m := range messages {
		fits := func(h gap) bool { return !m.precedes(h.before) && !h.after.precedes(m) }
		if m.confirmed == nil || m.stored == nil && slices.ContainsFunc(gaps, fits) {
			continue
		}
		v.Judged++
		if m.stored == nil {
			v.fail(ops{m.confirmed}, "%v was confirmed, but is not stored", m)
		}
	}
}

// noneInvented is V2.
func noneInvented(v *resultBuilder, s *stream) {
	for offset, e := range entries(s.ops[history.Deliver]...) {
		v.Judged++
		if m := s.messages[e.id]; e.producer == 0 {
			v.fail(ops{e.op}, "the message at offset %d is damaged", offset)
		} else if m == nil || m.sent.Start > e.op.End {
			v.fail(ops{e.op}, "offset %d holds %v, which nobody had sent", offset, e)
		}
	}
}

// noneRefused is V3.
func noneRefused(v *resultBuilder, s *stream) {
	for _, m := range filter(s.sent, func(m *message) bool { return m.refused }) {
		v.Judged++
		if m.stored != nil {
			v.fail(ops{m.sent, m.stored}, "%v was refused, but is stored", m)
		}
	}
}

// noneDoubled is V4. Only named publishers resend, so it holds for every message.
func noneDoubled(v *resultBuilder, s *stream) {
	seen := map[id]uint64{}
	for offset, m := range s.stored() {
		v.Judged++
		if first, ok := seen[m.id]; ok {
			v.fail(ops{m.sent, s.log[first].op, s.log[offset].op}, "%v is at offsets %d and %d", m, first, offset)
		}
		seen[m.id] = offset
	}
}

// publisherOrder is V7. All sessions of a reference count as one publisher.
func publisherOrder(v *resultBuilder, s *stream) {
	last := map[string]*message{}
	for offset, m := range s.stored() {
		v.Judged++
		publisher := cmp.Or(m.sent.Reference, fmt.Sprint(m.producer))
		if before := last[publisher]; before != nil && before.number >= m.number {
			v.fail(ops{m.sent, before.sent}, "%v is at offset %d, after %v", m, offset, before)
		}
		last[publisher] = m
	}
}

// realTimeOrder is V8.
func realTimeOrder(v *resultBuilder, s *stream) {
	var youngest *message // of those at lower offsets
	for offset, m := range s.stored() {
		if m.confirmed != nil {
			v.Judged++
		}
		if m.precedes(youngest) {
			v.fail(ops{m.confirmed, youngest.sent}, "%v at offset %d follows %v, which was sent after its confirm", m, offset, youngest)
		}
		if youngest == nil || m.sent.Start > youngest.sent.Start {
			youngest = m
		}
	}
}

// sequences is V15.
func sequences(v *resultBuilder, s *stream) {
	for _, queries := range groupBy(filter(s.ops[history.Sequence], succeeded), referenceOf) {
		publishes := filter(s.ops[history.Publish], func(p *history.Op) bool { return p.Reference == queries[0].Reference })
		for _, q := range queries {
			var confirmed, sent uint64
			var proof *history.Op
			for _, p := range publishes {
				last := p.Messages[0].Last()
				if p.Start <= q.End {
					sent = max(sent, last)
				}
				if p.End < q.Start && last > confirmed && succeeded(p) {
					confirmed = last
					proof = p
				}
			}
			if sent > 0 {
				v.Judged++
			}
			if q.Value < confirmed || q.Value > sent {
				v.fail(ops{q, proof}, "the sequence of %q is %d, but id %d was confirmed and %d was the highest sent", q.Reference, q.Value, confirmed, sent)
			}
		}
	}
}

func referenceOf(op *history.Op) string { return op.Reference }
