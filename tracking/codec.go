package tracking

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// ErrMalformed means that no encoder of this package could have written the payload.
var ErrMalformed = errors.New("tracking: malformed payload")

// ErrOrder means that a chunk does not come after the last applied one.
var ErrOrder = errors.New("tracking: chunk out of order")

// ReferenceLengthMax is the client protocol's limit for a consumer or publisher name, in bytes.
const ReferenceLengthMax = 255

// Item tags. Tags 0x0_ and 0x1_ appear in trailers (of chunks with messages) and deltas, but sequence
// values only in trailers. Tags 0x2_ appear in snapshot parts.
const (
	tagSequence       = 0x01 // ref, sequence
	tagSequenceDefine = 0x02 // short id, ref, sequence
	tagSequenceShort  = 0x03 // short id, sequence
	tagSequenceForget = 0x04 // ref
	tagOwnerSet       = 0x05 // ref, instance
	tagOffset         = 0x11 // ref, version step, offset
	tagOffsetForget   = 0x12 // ref, version step
	tagTimes          = 0x13 // begins a delta that has no items; see isTimesDelta

	tagPublisher = 0x21 // ref, LSN, sequence
	tagStored    = 0x22 // ref, epoch, version, age, offset
	tagForgotten = 0x23 // ref, version
	tagOwner     = 0x24 // ref, LSN, instance

	// These continue the item before them, in all three kinds of payload.
	tagBatches  = 0x31 // after a sequence: see KafkaBatches.Append
	tagMetadata = 0x32 // after an offset: length, bytes
	// This one is only in snapshots.
	tagTimeOfUse = 0x33 // after an offset and its metadata: first, length
)

func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrMalformed, fmt.Sprintf(format, args...))
}

// Numbers are uvarints in their shortest form. A reference starts with a length byte, 1 to 255.
func appendRef(dst []byte, ref string) []byte {
	if len(ref) == 0 || len(ref) > ReferenceLengthMax {
		panic(fmt.Sprintf("tracking: reference of %d bytes", len(ref)))
	}
	dst = append(dst, byte(len(ref)))
	return append(dst, ref...)
}

// uvarintLength returns the bytes of v as a uvarint.
func uvarintLength(v uint64) int {
	n := 1
	for ; v >= 0x80; v >>= 7 {
		n++
	}
	return n
}

// reader decodes a payload. Once a read fails, failed stays set.
type reader struct {
	b      []byte
	failed bool
}

func (r *reader) done() bool { return len(r.b) == 0 || r.failed }

func (r *reader) byte() byte {
	if len(r.b) == 0 {
		r.failed = true
		return 0
	}
	v := r.b[0]
	r.b = r.b[1:]
	return v
}

// skip reads the next byte if it is the tag, and reports whether it was.
func (r *reader) skip(tag byte) bool {
	if r.done() || r.b[0] != tag {
		return false
	}
	r.b = r.b[1:]
	return true
}

func (r *reader) uvarint() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 || n > 1 && r.b[n-1] == 0 {
		r.failed = true
		return 0
	}
	r.b = r.b[n:]
	return v
}

func (r *reader) uint16() uint16 {
	if len(r.b) < 2 {
		r.failed = true
		return 0
	}
	v := binary.BigEndian.Uint16(r.b)
	r.b = r.b[2:]
	return v
}

// ref returns a reference that aliases the payload.
func (r *reader) ref() []byte {
	n := int(r.byte())
	if n == 0 || n > len(r.b) {
		r.failed = true
		return nil
	}
	v := r.b[:n:n]
	r.b = r.b[n:]
	return v
}
