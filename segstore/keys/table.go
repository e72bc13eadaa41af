package keys

import (
	"hash/maphash"
	"math/bits"
	"slices"

	"github.com/millrace/millrace/internal/pace"
)

// hash stands for a key. It has 120 bits, from two functions with random seeds that are drawn for each round. So two of
// a billion keys collide, and one is removed, with a probability below 10^-18.
type hash struct{ a, b uint64 }

type hasher [2]maphash.Seed

func newHasher() hasher { return hasher{maphash.MakeSeed(), maphash.MakeSeed()} }

// slot packs a hash and a number of 40 bits into 20 bytes. The number is a message's plus 1, so a free slot is zero.
type slot struct {
	aHigh, aLow, bHigh uint32
	bLowNumberHigh     uint32
	numberLow          uint32
}

const (
	slotBytes = 20
	// numberMax bounds the messages of a round.
	numberMax = 1<<40 - 2
	// loadPercentMax keeps the runs of linear probing short.
	loadPercentMax = 85
)

func newSlot(h hash, number uint64) slot {
	number++
	return slot{uint32(h.a >> 32), uint32(h.a), uint32(h.b >> 32), uint32(h.b)&^0xff | uint32(number>>32), uint32(number)}
}

func (s *slot) hash() hash {
	return hash{uint64(s.aHigh)<<32 | uint64(s.aLow), uint64(s.bHigh)<<32 | uint64(s.bLowNumberHigh&^0xff)}
}

func (s *slot) used() bool     { return s.numberLow|s.bLowNumberHigh&0xff != 0 }
func (s *slot) number() uint64 { return (uint64(s.bLowNumberHigh&0xff)<<32 | uint64(s.numberLow)) - 1 }

// table maps the keys of one slice to their last messages. A slice is a range of hashes.
//
// A table that fills up at its full size narrows its slice, and forgets the keys outside. Ending the round there, as Kafka does, would leave
// its horizon inside a unit, and make each further round rewrite the whole log.
type table struct {
	hasher hasher
	slots  []slot
	used   int
	// slotsMax is the size up to which it grows.
	slotsMax int
	// The slice has the keys whose hash.b is between these two, inclusive.
	low, high uint64
	yielder   pace.Yielder
}

func newTable(messages uint64, bytesMax int64) *table {
	const slotsMin = 16
	t := &table{hasher: newHasher(), high: ^uint64(0)}
	t.slotsMax = int(max(min(messages+messages/4, uint64(bytesMax/slotBytes)), slotsMin))
	first := t.slotsMax
	for first/growth >= slotsMin {
		first /= growth
	}
	t.slots = make([]slot, first)
	return t
}

// growth is the factor by which a table grows. It begins small, because most topics have far fewer keys than messages,
// and their table then fits the processor's caches. A large factor keeps the old table small beside the new one.
const growth = 8

func (t *table) grow() {
	size := t.slotsMax
	for size/growth > len(t.slots) {
		size /= growth
	}
	old := t.slots
	t.slots = make([]slot, size)
	// A new page that is read first faults again at its first write, and that fault interrupts the other cores.
	t.clear()
	for i := range old {
		t.yielder.Worked(slotBytes)
		if s := &old[i]; s.used() {
			*t.find(s.hash()) = *s
		}
	}
}

// hashInSlice returns a key's hash if the key belongs to the slice.
func (t *table) hashInSlice(key []byte) (h hash, ok bool) {
	h.b = maphash.Bytes(t.hasher[0], key) &^ 0xff
	if !t.inSlice(h) {
		return h, false
	}
	h.a = maphash.Bytes(t.hasher[1], key)
	return h, true
}

func (t *table) inSlice(h hash) bool { return t.low <= h.b && h.b <= t.high }

func (t *table) home(h hash) int {
	i, _ := bits.Mul64(h.a, uint64(len(t.slots)))
	return int(i)
}

// find returns a key's slot, or the free one that it would take.
func (t *table) find(h hash) *slot {
	for i := t.home(h); ; i++ {
		if i == len(t.slots) {
			i = 0
		}
		if s := &t.slots[i]; !s.used() || s.hash() == h {
			return s
		}
	}
}

// put notes a key's newest message, and returns the one before.
func (t *table) put(h hash, number uint64) (before uint64, found bool) {
	s := t.find(h)
	before, found = s.number(), s.used()
	*s = newSlot(h, number)
	if !found {
		t.used++
		for t.used > len(t.slots)*loadPercentMax/100 {
			if len(t.slots) < t.slotsMax {
				t.grow()
			} else {
				t.narrow()
			}
		}
	}
	return before, found
}

// narrow drops the last quarter of the slice. A freed slot would end the search for the keys after it, so each key is
// placed again. That is safe in one pass if it begins at a free slot, because keys then move only backwards.
func (t *table) narrow() {
	t.high -= (t.high - t.low) / 4
	i := 0
	for t.slots[i].used() {
		i++
	}
	for range t.slots {
		t.yielder.Worked(slotBytes)
		if i++; i == len(t.slots) {
			i = 0
		}
		s := t.slots[i]
		if !s.used() {
			continue
		}
		t.slots[i] = slot{}
		if t.inSlice(s.hash()) {
			*t.find(s.hash()) = s
		} else {
			t.used--
		}
	}
}

// nextSlice empties the table for the following hashes. It returns false after the last slice.
func (t *table) nextSlice() bool {
	if t.high == ^uint64(0) {
		return false
	}
	width := t.high - t.low
	t.low = t.high + 1
	t.high = t.low + min(width, ^t.low)
	t.used = 0
	t.clear()
	return true
}

func (t *table) clear() {
	const slotsAtOnce = 256 // about a page, which may fault
	for part := range slices.Chunk(t.slots, slotsAtOnce) {
		clear(part)
		t.yielder.Worked(len(part) * slotBytes)
	}
}
