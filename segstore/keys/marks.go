package keys

import (
	"math"
	"math/bits"
)

// bitmap has a bit for each message of a round.
type bitmap []uint64

func (b bitmap) set(n uint64)      { b[n/64] |= 1 << (n % 64) }
func (b bitmap) has(n uint64) bool { return b[n/64]>>(n%64)&1 != 0 }

// Marks are what a round has found out about its messages.
type Marks struct {
	replaced, tombstones bitmap
	shown                shownKeys
	// Keyless counts the messages that replace nothing, and so stay.
	Keyless uint64
}

// count returns how many messages from one number up to another are replaced, and how many of the others are tombstones.
func (m *Marks) count(from, to uint64) (replaced, tombstones uint64) {
	for from < to {
		width := min(64-from%64, to-from)
		mask := (^uint64(0) >> (64 - width)) << (from % 64)
		word := m.replaced[from/64]
		replaced += uint64(bits.OnesCount64(word & mask))
		tombstones += uint64(bits.OnesCount64(m.tombstones[from/64] &^ word & mask))
		from += width
	}
	return replaced, tombstones
}

// Replaced counts the replaced messages from one number up to another.
func (m *Marks) Replaced(from, to uint64) uint64 {
	replaced, _ := m.count(from, to)
	return replaced
}

// shownKeysMax bounds the routing keys that a round remembers.
const shownKeysMax = 1000

// shownKeys are the keys that Kafka's readers may see in messages that stay for ever: routing keys of AMQP 0-9-1, and any
// key in a sub-batch. A later tombstone must stay too, or its key would return.
type shownKeys struct {
	first map[string]uint64 // the first message that shows each key
	// anyFrom is the first message that may show a key which is not listed.
	anyFrom uint64
}

func newShownKeys() shownKeys { return shownKeys{first: map[string]uint64{}, anyFrom: math.MaxUint64} }

func (s *shownKeys) add(key []byte, number uint64) {
	first, known := s.first[string(key)]
	switch {
	case known && first <= number:
	case known || len(s.first) < shownKeysMax:
		s.first[string(key)] = number
	default:
		s.addAny(number)
	}
}

func (s *shownKeys) addAny(number uint64) { s.anyFrom = min(s.anyFrom, number) }

func (s *shownKeys) before(key []byte, number uint64) bool {
	first, known := s.first[string(key)]
	return s.anyFrom < number || known && first < number
}
