package retention

import (
	"cmp"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// A Correction says that messages are younger than their timestamps, because the cluster time
// was behind. Up to the moment Until, messages got timestamps that rose with time to Stamp,
// and none got one below Floor.
//
// A Timekeeper's Shifts, its history of clock changes, say the same more exactly, but only
// for as long as some node runs. A Correction is written to disk and told to other nodes, so
// it outlasts a stop of all nodes. It can only keep messages longer, and no longer than
// their age limit after Until.
type Correction struct {
	Floor chunk.Timestamp `json:"floor,omitempty"`
	Stamp chunk.Timestamp `json:"stamp"`
	// Until is a reading of the monotonic clock inside a Timekeeper, and a timestamp elsewhere.
	Until int64 `json:"until"`
}

const (
	// CorrectionsMax bounds a list of corrections. Beyond it the oldest two are merged.
	CorrectionsMax = 32
	// timeMax is far beyond any clock, and keeps sums of times from overflowing.
	timeMax = 1 << 53
)

// at returns the lowest timestamp of the messages that were written from a moment on.
func (c Correction) at(moment int64) chunk.Timestamp {
	return max(c.Floor, c.Stamp-chunk.Timestamp(c.Until-moment))
}

// covers reports whether c keeps all that o keeps. It tolerates the error of reading another
// node's clock, or a correction would grow each time that it is passed on.
func (c Correction) covers(o Correction) bool {
	return c.Until+ClockSlack >= o.Until && c.Floor <= o.Floor && c.at(o.Until) <= o.Stamp+ClockSlack
}

// Corrections is a list that is sorted by Until.
type Corrections []Correction

func (l *Corrections) add(c Correction) {
	c.Stamp = max(c.Stamp, c.Floor)
	if slices.ContainsFunc(*l, func(o Correction) bool { return o.covers(c) }) {
		return
	}
	list := append(slices.DeleteFunc(*l, c.covers), c)
	slices.SortStableFunc(list, func(a, b Correction) int { return cmp.Compare(a.Until, b.Until) })
	if len(list) > CorrectionsMax {
		first := list[0]
		second := &list[1]
		second.Floor = min(first.Floor, second.Floor)
		second.Stamp = min(second.Stamp, first.Stamp+chunk.Timestamp(second.Until-first.Until))
		list = slices.Delete(list, 0, 1)
	}
	*l = list
}

// adopt adds corrections whose Until is a time on another clock, and converts it to the monotonic
// clock. The other clock showed reading at the moment monotonic. Until is capped at that moment,
// because the corrections concern only messages that were written by then.
func (l *Corrections) adopt(list Corrections, reading chunk.Timestamp, monotonic int64) {
	for _, c := range list {
		c.Until = monotonic - max(int64(reading)-c.Until, 0)
		l.add(c)
	}
}

// dated is the inverse of adopt.
func (l Corrections) dated(reading chunk.Timestamp, monotonic int64) Corrections {
	list := slices.Clone(l)
	for i := range list {
		list[i].Until += int64(reading) - monotonic
	}
	return list
}

// earliest lowers own to the lowest timestamp of the messages that were written from a moment on.
func (l Corrections) earliest(monotonic int64, own chunk.Timestamp) chunk.Timestamp {
	for _, c := range l {
		if monotonic < c.Until {
			own = min(own, c.at(monotonic))
		}
	}
	return own
}

// Near reports whether two lists differ only as readings of clocks do.
func (l Corrections) Near(other Corrections) bool {
	return slices.EqualFunc(l, other, func(a, b Correction) bool {
		return a.Floor == b.Floor && magnitude(int64(a.Stamp-b.Stamp)) <= ClockSlack && magnitude(a.Until-b.Until) <= ClockSlack
	})
}

// Valid reports whether a list from another node or from disk is within the limits.
func (l Corrections) Valid() bool {
	return len(l) <= CorrectionsMax && !slices.ContainsFunc(l, func(c Correction) bool {
		return c.Floor < 0 || c.Stamp < c.Floor || c.Stamp > timeMax || c.Until < -timeMax || c.Until > timeMax
	})
}

// UnknownCorrections stands in for a list that can't be read. With it, all messages count as
// written at the moment when the time is known.
func UnknownCorrections() Corrections { return Corrections{{Until: timeMax}} }

// ErrCorrections means that the bytes are no list of corrections.
var ErrCorrections = errors.New("the corrections of the time are damaged")

// The file of corrections (FORMAT.md 5.2) has a magic, 24 bytes for each correction, and the
// CRC-32C of all that.
//
//	 0        8       16      24      32
//	+--------+-------+-------+-------+-----+-------+
//	| magic  | floor | stamp | until | ... | CRC   |
//	+--------+-------+-------+-------+-----+-------+
const (
	correctionsMagic = "MRCLOCK1"
	correctionBytes  = 24
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Encode returns the content of the file.
func (l Corrections) Encode() []byte {
	b := []byte(correctionsMagic)
	for _, c := range l {
		b = binary.BigEndian.AppendUint64(b, uint64(c.Floor))
		b = binary.BigEndian.AppendUint64(b, uint64(c.Stamp))
		b = binary.BigEndian.AppendUint64(b, uint64(c.Until))
	}
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// DecodeCorrections is the inverse of Encode. Errors: ErrCorrections.
func DecodeCorrections(b []byte) (list Corrections, err error) {
	number := func(at int) int64 { return int64(binary.BigEndian.Uint64(b[at:])) }
	for at := len(correctionsMagic); at+correctionBytes <= len(b) && len(list) <= CorrectionsMax; at += correctionBytes {
		list = append(list, Correction{chunk.Timestamp(number(at)), chunk.Timestamp(number(at + 8)), number(at + 16)})
	}
	if !list.Valid() || !slices.Equal(list.Encode(), b) {
		return nil, ErrCorrections
	}
	return list, nil
}
