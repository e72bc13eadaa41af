package check

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/integration/history"
)

// stream is the part of a history that concerns one lasting stream.
type stream struct {
	*history.Stream
	parts    []*history.Part
	faults   faults
	ops      map[history.Kind]ops // in the order of recording
	leaders  []*history.Leader
	replicas []*history.Replica
	statuses []*history.Status
	finished time.Duration // the end of the last operation

	commands []*history.Command // about this stream or about nodes, in the order of their ends
	grants   []grant
	pauses   pauses
	censuses []*history.Census

	messages map[id]*message
	sent     []*message // in the order of their first attempts
	// log is the stream's content by offset, as the final readers saw it. Earlier readers supply the
	// part that retention has removed. An offset that nobody has read is absent.
	log     map[uint64]entry
	offsets []uint64 // the keys of log, in order
	end     uint64   // the offset after the longest replica
}

// id identifies a message.
type id struct {
	producer uint32
	number   uint64
}

func (m id) String() string { return fmt.Sprintf("message %d of producer %d", m.number, m.producer) }

// message sums up the attempts to publish one message.
type message struct {
	id
	sent      *history.Op // the first attempt
	confirmed *history.Op // the first confirmed attempt, or nil
	refused   bool        // every attempt was refused
	repeated  bool        // its reference had reached its publishing id before an attempt
	stored    *history.Op // its delivery in the log, or nil
}

// precedes reports whether m was confirmed before other was sent. Either may be nil.
func (m *message) precedes(other *message) bool {
	return m != nil && other != nil && m.confirmed != nil && m.confirmed.End < other.sent.Start
}

// entry is a message as a reader received it.
type entry struct {
	id
	op *history.Op
}

// entries yields the messages of operations. The offsets have a meaning only for deliveries.
func entries(list ...*history.Op) iter.Seq2[uint64, entry] {
	return func(yield func(uint64, entry) bool) {
		for _, op := range list {
			offset := op.Offset
			for _, span := range op.Messages {
				for i := range span.Count {
					if !yield(offset+i, entry{id{span.Producer, span.First + i}, op}) {
						return
					}
				}
				offset += span.Count
			}
		}
	}
}

func indexStream(h *history.History, config *history.Stream) *stream {
	s := &stream{Stream: config, faults: h.Faults, ops: map[history.Kind]ops{}, messages: map[id]*message{}, log: map[uint64]entry{}}
	s.parts = filter(h.Parts, func(p *history.Part) bool { return p.Stream == s.Name })
	s.leaders = filter(h.Leaders, func(l *history.Leader) bool { return l.Stream == s.Name })
	s.replicas = filter(h.Replicas, func(r *history.Replica) bool { return r.Stream == s.Name })
	s.statuses = h.Statuses
	s.commands = filter(h.Commands, func(c *history.Command) bool { return c.Stream == s.Name || c.Stream == "" })
	s.grants = grantsOf(s.commands, s.faults)
	s.pauses = pausesOf(h, s.Name)
	s.censuses = filter(h.Censuses, func(c *history.Census) bool { return c.Stream == s.Name })
	for _, op := range h.Ops {
		if op.Stream == s.Name {
			s.ops[op.Kind] = append(s.ops[op.Kind], op)
			s.finished = max(s.finished, op.End)
		}
	}
	s.indexMessages()
	s.indexLog()
	return s
}

func byStart(a, b *history.Op) int { return cmp.Compare(a.Start, b.Start) }

func (s *stream) indexMessages() {
	highest := map[string]uint64{}
	for _, e := range entries(slices.SortedStableFunc(slices.Values(s.ops[history.Publish]), byStart)...) {
		m := s.messages[e.id]
		if m == nil {
			m = &message{id: e.id, sent: e.op, refused: true}
			s.messages[e.id] = m
			s.sent = append(s.sent, m)
		}
		if m.confirmed == nil && succeeded(e.op) {
			m.confirmed = e.op
		}
		m.refused = m.refused && e.op.Result == history.Fail
		if reference := e.op.Reference; reference != "" {
			m.repeated = m.repeated || e.number <= highest[reference]
			highest[reference] = max(highest[reference], e.number)
		}
	}
}

func (s *stream) indexLog() {
	for _, r := range s.replicas {
		s.end = max(s.end, r.Next)
	}
	if len(s.replicas) == 0 { // the run was cut short, which V17 reports
		s.end = 1 << 63
	}
	for offset, e := range entries(s.ops[history.Deliver]...) {
		if offset < s.end {
			s.log[offset] = e // the final readers come last
		}
	}
	s.offsets = slices.Sorted(maps.Keys(s.log))
	for offset, m := range s.stored() {
		m.stored = s.log[offset].op
	}
}

// at returns the message at an offset, or nil if it is unknown.
func (s *stream) at(offset uint64) *message { return s.messages[s.log[offset].id] }

// stored yields the known messages of the log in order.
func (s *stream) stored() iter.Seq2[uint64, *message] {
	return func(yield func(uint64, *message) bool) {
		for _, offset := range s.offsets {
			if m := s.at(offset); m != nil && !yield(offset, m) {
				return
			}
		}
	}
}
