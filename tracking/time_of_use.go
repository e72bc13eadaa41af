package tracking

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// The cap chooses its victims by when, and for how long, each consumer name was in use (eviction.go). A log keeps
// these times from its first delta of times on, which needs format 10. From then on they change in two ways:
//
//   - Each item that stores an offset extends the name's time to that of its chunk. That takes no bytes.
//   - A delta of times sets them. It is for the uses that write no item: a store of the same value, a subscription
//     that stores nothing, and all that happened in the stream from which this one was copied.

// TimeOfUse says when a consumer name was first and last in use. The zero value means that this is unknown.
type TimeOfUse struct{ First, Last chunk.Timestamp }

// These are in milliseconds.
const (
	minute = 60_000
	hour   = 60 * minute

	// assumedUse is how long a name counts as used if it comes from a log or a copy without times. That puts it ahead
	// of throwaway names. A longer time would let the throwaway names of such a log push out real consumers.
	assumedUse = minute

	// A leader writes a time of use when the log is wrong by a quarter of its length, within these bounds. So a
	// consumer that stores nothing causes about 40 writes in its first two days, and then two a day.
	useErrorMin = 5_000
	useErrorMax = 12 * hour

	timeOfUseLengthMax = 2 * binary.MaxVarintLen64
)

// Length returns the milliseconds from the first use to the last.
func (t TimeOfUse) Length() int64 { return int64(t.Last - t.First) }

// Known reports whether t is not the zero value.
func (t TimeOfUse) Known() bool { return t != TimeOfUse{} }

// Valid reports whether t can be stored.
func (t TimeOfUse) Valid() bool { return 0 <= t.First && t.First <= t.Last }

func usedAt(at chunk.Timestamp) TimeOfUse { return TimeOfUse{max(at, 0), max(at, 0)} }

func assumedAt(now chunk.Timestamp) TimeOfUse {
	return TimeOfUse{max(now, assumedUse) - assumedUse, max(now, 0)}
}

// until extends t to a later use.
func (t TimeOfUse) until(at chunk.Timestamp) TimeOfUse { return TimeOfUse{t.First, max(t.Last, at)} }

// differsMuch reports whether a log that has the time logged should get t.
func (t TimeOfUse) differsMuch(logged TimeOfUse) bool {
	tolerance := chunk.Timestamp(min(max(logged.Length()/4, useErrorMin), useErrorMax))
	differs := func(a, b chunk.Timestamp) bool { return max(a, b)-min(a, b) >= tolerance }
	return differs(t.First, logged.First) || differs(t.Last, logged.Last)
}

// Append appends the first use and the length, as uvarints. t must be valid.
func (t TimeOfUse) Append(dst []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, uint64(t.First)), uint64(t.Length()))
}

// CutTimeOfUse reverses Append, and returns the bytes after it. Error: ErrMalformed.
func CutTimeOfUse(b []byte) (_ TimeOfUse, rest []byte, _ error) {
	r := reader{b: b}
	t := r.timeOfUse()
	if r.failed {
		return TimeOfUse{}, nil, malformed("a time of use does not decode")
	}
	return t, r.b, nil
}

func (r *reader) timeOfUse() TimeOfUse {
	first := r.uvarint()
	length := r.uvarint()
	if first > math.MaxInt64 || length > math.MaxInt64-first {
		r.failed = true
		return TimeOfUse{}
	}
	return TimeOfUse{chunk.Timestamp(first), chunk.Timestamp(first + length)}
}

// KeepsTimes reports whether the names have times of use.
func (s *State) KeepsTimes() bool { return s.keepsTimes }

// live returns a name's entry, or nil if it has no offset.
func (s *State) live(ref string) *entry[stored] {
	if e := s.offsets.byRef[ref]; e != nil && !e.value.forgotten {
		return e
	}
	return nil
}

// isTimesDelta reports whether a payload is a delta of times:
//
//	+----+-----+-----+-----------+-------+--------+---
//	| 13 | now | len | reference | first | length | …      any number of names, in rising order
//	+----+-----+-----+-----------+-------+--------+---
//
// Numbers are uvarints. now is the leader's time, because the chunks of a mirror have the time of its last message.
func isTimesDelta(payload []byte) bool { return len(payload) > 0 && payload[0] == tagTimes }

// AppendTimesStart appends a delta of times without names, which makes a log keep times.
func AppendTimesStart(dst []byte, now chunk.Timestamp) []byte {
	return binary.AppendUvarint(append(dst, tagTimes), uint64(max(now, 0)))
}

func checkTimes(h *chunk.Header, payload []byte) error {
	r := reader{b: payload[1:]}
	if r.uvarint() > math.MaxInt64 || h.Type != chunk.Delta || h.Has(chunk.FlagEpochStart) {
		return malformed("times of use in a %s chunk with flags %04x, or of a negative time", h.Type, uint16(h.Flags))
	}
	for last := []byte(nil); !r.done(); {
		ref := r.ref()
		r.timeOfUse()
		r.failed = r.failed || string(ref) <= string(last)
		last = ref
	}
	if r.failed {
		return malformed("a time of use does not decode, or is out of order")
	}
	return nil
}

// applyTimes applies a payload that checkTimes has accepted.
func (s *State) applyTimes(payload []byte) {
	r := reader{b: payload[1:]}
	now := chunk.Timestamp(r.uvarint())
	for e := s.offsets.front(); e != nil && !s.keepsTimes; e = s.offsets.after(e) {
		if !e.value.forgotten {
			e.value.use = assumedAt(now)
		}
	}
	s.keepsTimes = true
	for !r.done() {
		e := s.live(string(r.ref()))
		if use := r.timeOfUse(); e != nil {
			e.value.use = use
		}
	}
}

// unwrittenUse is what a leader knows of a name's time of use beyond its log.
type unwrittenUse struct {
	TimeOfUse
	copied bool // it replaces the log's time; otherwise it only widens it
}

// timeOfUse returns all that a leader knows of the use of a name that has an offset.
func (p *Pending) timeOfUse(s *State, ref string) TimeOfUse {
	unwritten, noted := p.uses[ref]
	if unwritten.copied {
		return unwritten.TimeOfUse
	}
	use := p.storedUse(s, ref)
	if e := p.updates.byRef[ref]; e != nil {
		use = use.until(e.value.time)
	}
	if noted {
		use = TimeOfUse{min(use.First, unwritten.First), max(use.Last, unwritten.Last)}
	}
	return use
}

// storedUse returns a name's time of use in the log, or else that of its pending update.
func (p *Pending) storedUse(s *State, ref string) TimeOfUse {
	if e := s.live(ref); e != nil {
		return e.value.use
	}
	if e := p.updates.byRef[ref]; e != nil && s.keepsTimes {
		return usedAt(e.value.time)
	}
	return TimeOfUse{}
}

// noteUse records a use that no item will show.
func (p *Pending) noteUse(ref string, at chunk.Timestamp) {
	unwritten, noted := p.uses[ref]
	if !noted {
		unwritten.TimeOfUse = usedAt(at)
	}
	unwritten.TimeOfUse = unwritten.until(at)
	p.uses[ref] = unwritten
}

// NoteSubscribed records that the names which have a subscription are in use now.
func (p *Pending) NoteSubscribed(s *State, uses Uses, now chunk.Timestamp) {
	for e := range s.storedAndPending(p) {
		if consumerName, _ := ConsumerOf(e.ref); !e.value.forgotten && uses[consumerName] == Subscribed {
			p.noteUse(e.ref, now)
		}
	}
}

// CopyUse gives a name the time of use that it has in another stream. Call it after the name's offset is copied,
// because that is no use. It reports whether the log needs the time.
func (p *Pending) CopyUse(s *State, ref string, use TimeOfUse, now chunk.Timestamp) (needed bool) {
	delete(p.uses, ref)
	if _, has := p.Current(s, []byte(ref)); !has {
		return false
	}
	logged := s.live(ref)
	switch {
	case logged == nil && !use.Known():
		use = assumedAt(now)
	case logged != nil && (!use.Known() || !use.differsMuch(logged.value.use)):
		return false
	}
	p.uses[ref] = unwrittenUse{TimeOfUse: use, copied: true}
	return true
}

// TakeTimes appends a delta of the times of use that the log needs, or nothing if there are none. Call it again
// after that delta is applied, because they may exceed one chunk.
func (p *Pending) TakeTimes(dst []byte, s *State, now chunk.Timestamp) []byte {
	start := len(dst)
	for _, ref := range slices.Sorted(maps.Keys(p.uses)) {
		if len(dst)-start > chunk.TrailerLengthMax-(1+ReferenceLengthMax+timeOfUseLengthMax) {
			break
		}
		logged := s.live(ref)
		if logged == nil {
			if p.updates.byRef[ref] == nil {
				delete(p.uses, ref)
			}
			continue
		}
		switch use := p.timeOfUse(s, ref); {
		case use == logged.value.use:
			delete(p.uses, ref)
		case p.uses[ref].copied || use.differsMuch(logged.value.use):
			if len(dst) == start {
				dst = AppendTimesStart(dst, now)
			}
			dst = use.Append(appendRef(dst, ref))
			delete(p.uses, ref)
		}
	}
	return dst
}
