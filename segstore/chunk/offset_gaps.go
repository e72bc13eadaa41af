package chunk

import "fmt"

// Hole is an offset gap: a range of offsets that a stream skips on purpose, because a lost copy of
// the stream may have given them out. To is the offset of the first message after it.
type Hole struct {
	From Offset `json:"from"`
	To   Offset `json:"to"`
}

const (
	// holeRound makes the end of a hole easy to recognise.
	holeRound Offset = 1e12
	// holeMargin is more than a lost copy can be ahead: ten million messages a second for over two hours.
	holeMargin Offset = 1e11
	// HolesMax bounds the holes that the metadata keeps for a stream. The oldest is forgotten first.
	HolesMax = 100
)

// Holes lists a stream's holes in ascending order. The metadata keeps this list because the log
// can't: a log records a hole only in the chunk after it, which may not be written yet or may have
// been deleted by retention. Nobody changes the list in place.
type Holes []Hole

// End returns where the last hole ends, or 0. No new message may get a lower offset.
func (list Holes) End() Offset {
	if len(list) == 0 {
		return 0
	}
	return list[len(list)-1].To
}

// Between counts the offsets from one up to another that lie in the holes.
func (list Holes) Between(from, to Offset) (count uint64) {
	for _, h := range list {
		if low, high := max(h.From, from), min(h.To, to); low < high {
			count += uint64(high - low)
		}
	}
	return count
}

// Before returns the holes that a log has passed if it ends at next.
func (list Holes) Before(next Offset) Holes {
	n := len(list)
	for n > 0 && list[n-1].To > next {
		n--
	}
	return list[:n:n]
}

// Reached is like Before, but includes a hole that begins at next.
func (list Holes) Reached(next Offset) Holes {
	n := len(list.Before(next))
	if n < len(list) && list[n].From <= next {
		n++
	}
	return list[:n:n]
}

// Leave returns the holes for a log that ends at next and must skip every offset that a lost copy may have
// assigned. shown is the highest end offset that the lost copy is known to have had. ok is false if the
// offsets are used up.
func (list Holes) Leave(next, shown Offset) (_ Holes, ok bool) {
	highest := max(next, shown, list.End())
	if highest > CopiedOffsetMax-holeMargin-holeRound {
		return list, false
	}
	to := (highest + holeMargin + holeRound - 1) / holeRound * holeRound
	return list.With(Hole{next, to}), true
}

// The end of a new hole comes from the time. The surviving copy can't provide it, because a second restore
// of one backup knows nothing about the offsets that were assigned after the first. The end rises faster
// than a stream does on average, so it is above the offsets of every earlier copy.
const (
	// HoleEndMin is the end of a hole at holeClockStart, and the lowest one.
	HoleEndMin Offset = 1e12
	// holeClockStart is 2025-01-01T00:00:00Z.
	holeClockStart Timestamp = 1_735_689_600_000
	// holeOffsetsPerMilli is four million messages a second. It reaches exactOffsetMax in 2096.
	holeOffsetsPerMilli = 4000
	// holeStep is added as often as needed if a stream is ahead of the time, such as one with a high
	// initial offset. A fixed step keeps the end rising with the time.
	holeStep Offset = 1e14
	// exactOffsetMax is the highest integer that JavaScript and many JSON parsers keep exact.
	exactOffsetMax Offset = 1<<53 - 1
)

// Skip returns the holes for a log that ends at next and must skip every offset that a lost copy may have
// assigned until now. shown is the highest end offset that the lost copy is known to have had. ok is false
// if the offsets are used up.
func (list Holes) Skip(next, shown Offset, now Timestamp) (_ Holes, ok bool) {
	highest := max(next, shown, list.End())
	if highest > CopiedOffsetMax-holeStep {
		return list, false
	}
	millis := Offset(max(now, holeClockStart) - holeClockStart)
	to := HoleEndMin + min(millis, exactOffsetMax/holeOffsetsPerMilli)*holeOffsetsPerMilli
	if to <= highest {
		to += ((highest-to)/holeStep + 1) * holeStep
	}
	if to > exactOffsetMax && highest < exactOffsetMax {
		to = highest + HoleEndMin // a wrong clock or a step must not use up the exact offsets
	}
	return list.With(Hole{next, to}), true
}

// With returns the holes before h, and h.
func (list Holes) With(h Hole) Holes {
	kept := list.Before(h.From)
	return append(kept[max(len(kept)+1-HolesMax, 0):], h)
}

// Check returns an ErrMalformed unless the list is one that Leave can have made.
func (list Holes) Check() error {
	if len(list) > HolesMax {
		return fmt.Errorf("%w: a stream has at most %d offset gaps", ErrMalformed, HolesMax)
	}
	var end Offset
	for _, h := range list {
		if h.From < end || h.To <= h.From || h.To > CopiedOffsetMax {
			return fmt.Errorf("%w: the offset gap from offset %d up to %d is out of order or out of range", ErrMalformed, h.From, h.To)
		}
		end = h.To
	}
	return nil
}
