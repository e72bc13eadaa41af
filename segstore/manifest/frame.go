package manifest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

const (
	frameHeaderLength = 8
	// bodyLengthMax bounds a record: a summary with its entries of the epoch table, or the list
	// of files that one merge replaces.
	bodyLengthMax = 4 << 20
)

// ErrDamaged reports a bad record that can't be a torn append. Either later records prove
// that it was durable, or only a single bit is wrong.
var ErrDamaged = errors.New("manifest: damaged record")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// AppendFrame appends a record's frame, which MANIFEST and the node journal
// share:
//
//	 0          4          8
//	+----------+----------+------------------+
//	| length   | CRC-32C  | body             |
//	+----------+----------+------------------+
//
// The CRC starts from the stream's id and covers body, then length.
func AppendFrame(dst []byte, inc chunk.Incarnation, body []byte) []byte {
	var h [frameHeaderLength]byte
	binary.BigEndian.PutUint32(h[0:], uint32(len(body)))
	binary.BigEndian.PutUint32(h[4:], frameCRC(inc, h[:4], body))
	return append(append(dst, h[:]...), body...)
}

func frameCRC(inc chunk.Incarnation, length, body []byte) uint32 {
	return crc32.Update(chunk.CRC(inc, body), castagnoli, length)
}

// frameAt returns the body of a valid frame that b starts with.
func frameAt(inc chunk.Incarnation, b []byte) (body []byte, ok bool) {
	if len(b) < frameHeaderLength {
		return nil, false
	}
	n := binary.BigEndian.Uint32(b)
	if n > bodyLengthMax || uint64(n) > uint64(len(b)-frameHeaderLength) {
		return nil, false
	}
	body = b[frameHeaderLength:][:n:n]
	return body, frameCRC(inc, b[:4], body) == binary.BigEndian.Uint32(b[4:])
}

// Frames splits a file into frames. It returns the bodies of the leading valid records,
// which alias b, and their total length. The bytes after good are a torn append. before is
// b's position in the file. bodyLength returns a body's length from its first bytes, or -1
// for an unknown kind; it keeps the search for later records cheap. durable returns how much
// of the file a record proves to have been durable.
//
// Error: ErrDamaged if the first bad record is not a torn end; bodies and good
// are still those before it.
func Frames(inc chunk.Incarnation, b []byte, before int, bodyLength func(body []byte) int, durable func(body []byte, at int) int) (bodies [][]byte, good int, err error) {
	for good < len(b) {
		body, ok := frameAt(inc, b[good:])
		if !ok {
			return bodies, good, judgeBad(inc, b, before, good, bodyLength, durable)
		}
		bodies = append(bodies, body)
		good += frameHeaderLength + len(body)
	}
	return bodies, good, nil
}

// AllBefore is the durable function for a file whose records are synced one by one.
func AllBefore(_ []byte, at int) int { return at }

// judgeBad tells a torn end from damage. A record is torn if no later record proves it
// durable and it does not look like bit rot.
func judgeBad(inc chunk.Incarnation, b []byte, before, bad int, bodyLength func([]byte) int, durable func([]byte, int) int) error {
	end := len(b) // the end of the bad bytes
	for at := bad + 1; at+frameHeaderLength < len(b); at++ {
		n := bodyLength(b[at+frameHeaderLength:])
		if n < 0 || binary.BigEndian.Uint32(b[at:]) != uint32(n) {
			continue
		}
		body, ok := frameAt(inc, b[at:])
		if !ok {
			continue
		}
		if durable(body, at) > bad {
			return fmt.Errorf("%w: at %d, and a valid one follows at %d", ErrDamaged, bad, at)
		}
		end = min(end, at)
	}
	if at, ok := flippedOnce(inc, b[bad:end]); ok && !tornBefore(b, before, bad, bad+at) {
		return fmt.Errorf("%w: one bit of the record at %d is wrong", ErrDamaged, bad)
	}
	return nil
}

// sectorLength is what a disk writes wholly or not at all.
const sectorLength = 512

// tornBefore reports whether a record's wrong byte looks unwritten: all is zero from a
// sector boundary inside the record on. If the lost part held a single set bit, the torn
// write would otherwise pass for bit rot.
func tornBefore(b []byte, before, record, wrong int) bool {
	border := wrong - (before+wrong)%sectorLength
	return border > record && len(bytes.Trim(b[border:], "\x00")) == 0
}

// flippedOnce reports whether b is a valid frame except for one bit, and in which byte. That
// is typical of bit rot and rare for a torn write (see tornBefore). A frame of n bits
// matches by accident with a chance of n in 2^32.
//
// A CRC is linear: the effect of a flipped bit depends only on its distance from the end. So
// one pass over the distances finds the bit.
func flippedOnce(inc chunk.Incarnation, b []byte) (at int, ok bool) {
	if len(b) < frameHeaderLength {
		return 0, false
	}
	length := b[:4]
	body := b[frameHeaderLength:]
	stored := binary.BigEndian.Uint32(b[4:])
	if wrong := binary.BigEndian.Uint32(length) ^ uint32(len(body)); wrong != 0 {
		right := binary.BigEndian.AppendUint32(nil, uint32(len(body)))
		return bits.LeadingZeros32(wrong) / 8, bits.OnesCount32(wrong) == 1 && frameCRC(inc, right, body) == stored
	}
	difference := frameCRC(inc, length, body) ^ stored
	if bits.OnesCount32(difference) == 1 {
		return len(length) + bits.LeadingZeros32(difference)/8, true // of the CRC itself
	}
	var change [8]uint32 // by each bit of the byte at the present distance
	for bit := range change {
		change[bit] = castagnoli[1<<bit]
	}
	for distance := range len(length) + len(body) {
		// The length is right, so its bits are skipped.
		if distance >= len(length) && slices.Contains(change[:], difference) {
			return len(b) - 1 - (distance - len(length)), true
		}
		for bit, c := range change {
			change[bit] = castagnoli[byte(c)] ^ c>>8
		}
	}
	return 0, false
}
