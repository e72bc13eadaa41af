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

// Holes lists a stream's holes in ascending order. A log can't end with a hole, and it forgets one
// that retention has deleted. So the metadata keeps this list. Nobody changes it in place.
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

// With returns the holes before h, and h.
func (list Holes) With(h Hole) Holes {
	kept := list.Before(h.From)
	return append(kept[max(len(kept)+1-HolesMax, 0):], h)
}

// Check returns an ErrMalformed unless the list is one that Leave can have made.
func (list Holes) Check() error {
	if len(list) > HolesMax {
		return fmt.Errorf("%w: a stream has at most %d holes", ErrMalformed, HolesMax)
	}
	var end Offset
	for _, h := range list {
		if h.From < end || h.To <= h.From || h.To > CopiedOffsetMax {
			return fmt.Errorf("%w: the hole from offset %d up to %d is out of order or out of range", ErrMalformed, h.From, h.To)
		}
		end = h.To
	}
	return nil
}
