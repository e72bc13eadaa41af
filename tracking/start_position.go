package tracking

import (
	"fmt"

	"github.com/millrace/millrace/segstore/chunk"
)

// A Position is all that a stream holds for one consumer name: a stored offset and a remembered start. Either may
// be missing. Only this type decides how they combine. The table shows the offset at which a consumer goes on.
// A dash means that the name holds nothing for it, so it begins where it asks:
//
//	offset    start     WithStart   WithFirst   Span
//	7         any       8           8           8 to 8
//	AtStart   any       0           0           0 to 0
//	0         none      1           1           1 to 1
//	0         19        20          1           1 to 20    the 0 may be the one that Java stores by itself
//	0         AtStart   0           1           0 to 1     likewise
//	none      19        20          -           20 to 20
//	none      AtStart   0           0           0 to 0     as in a partition that a binding has added
//	none      none      -           -           -
//
// An untracked name has the start "none", whatever is remembered. AMQP consumers and Millrace's Go client store their
// start as an offset, so they read only Offset. Where they find one, they agree with WithFirst.
type Position struct {
	Offset, Start      chunk.Offset // each may be AtStart
	Stored, Remembered bool         // whether Offset and Start exist
	Untracked          bool         // stream.untracked_consumers lists the name
}

// QueryPosition asks for both parts. The start goes first, because a store replaces it: in the other order, a store
// between the two queries would hide both.
func QueryPosition(query func(name string) (chunk.Offset, bool, error), consumerName string, untracked bool) (p Position, err error) {
	p.Untracked = untracked
	if p.Start, p.Remembered, err = query(StartName(consumerName)); err != nil {
		return Position{}, err
	}
	if p.Offset, p.Stored, err = query(consumerName); err != nil {
		return Position{}, err
	}
	return p, nil
}

// NeedsStart reports whether the offset leaves it to a start where the consumers of WithStart go on.
func (p Position) NeedsStart() bool { return !p.Stored || !ReplacesStart(p.Offset) }

func (p Position) hasStart() bool { return p.Remembered && !p.Untracked }

// WithStart returns what counts as the stored offset for Kafka's groups, and for Java's consumers outside a group.
// They go on After it.
func (p Position) WithStart() (stored chunk.Offset, known bool) {
	if p.hasStart() && p.NeedsStart() {
		return p.Start, true
	}
	return p.Offset, p.Stored
}

// WithFirst returns what counts as the stored offset for the stream port's other consumers. They take only a start at
// the first message.
func (p Position) WithFirst() (stored chunk.Offset, known bool) {
	if p.hasStart() && p.Start == AtStart && !p.Stored {
		return AtStart, true
	}
	return p.Offset, p.Stored
}

// Next returns the offset from which the lag of a stopped consumer counts. It follows WithStart, because a start
// beyond offset 1 is remembered only for a Java consumer outside a group. Counting from that consumer's automatic 0
// would give it the whole stream as its lag.
func (p Position) Next() (next chunk.Offset, known bool) {
	if stored, known := p.WithStart(); known {
		return After(stored), true
	}
	return 0, false
}

// Span returns the lowest and the highest offset at which some kind of consumer goes on.
func (p Position) Span() (earliest, latest chunk.Offset, known bool) {
	one, known := p.WithStart()
	if !known {
		return 0, 0, false
	}
	other, bothKnown := p.WithFirst()
	if !bothKnown {
		other = one
	}
	return min(After(one), After(other)), max(After(one), After(other)), true
}

// AuditText describes a deleted position in the audit log, so that an operator can put it back. `tracking set` takes
// the first number, and Kafka's tools take the second.
func (p Position) AuditText() string {
	stored, known := p.WithStart()
	switch {
	case !known:
		return ""
	case stored == AtStart:
		return " at the start, next offset 0"
	case !p.Stored:
		return fmt.Sprintf(" with a remembered start after %d, next offset %d", stored, After(stored))
	}
	return fmt.Sprintf(" at %d, next offset %d", stored, After(stored))
}
