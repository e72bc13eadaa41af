package kafka

import (
	"encoding/binary"
	"math/bits"
	"slices"
)

// A record's numbers are zigzag varints, except for its one unused byte of attributes.
//
//	| length | attributes | time delta | offset delta | key | value | count | name | value | name | …
//	                                                                 `------------ headers -----------
//
// A key, a name or a value is a length and as many bytes. The length -1 stands for null.
type record struct {
	timeDelta, offsetDelta int64
	key, value             []byte // nil for null
	headers                []byte // encoded, and not yet checked
}

const (
	nullLength = -1
	noTime     = -1
	noHeaders  = "\x00"
)

// A reader takes fields from the front of rest. After a failure, its results mean nothing.
type reader struct {
	rest   []byte
	failed bool
}

// record reads the next record, and reports whether it is well-formed up to its headers.
func (r *reader) record(into *record) bool {
	encoded := r.bytes()
	if r.failed || len(encoded) == 0 {
		return false
	}
	fields := reader{rest: encoded[1:]}
	into.timeDelta = fields.number(binary.MaxVarintLen64)
	into.offsetDelta = fields.number(binary.MaxVarintLen32)
	into.key = fields.bytes()
	into.value = fields.bytes()
	into.headers = fields.rest
	return !fields.failed
}

// number fails beyond bytesMax, as Java's reader does. Headers can reach it as they were written.
func (r *reader) number(bytesMax int) int64 {
	n, size := binary.Uvarint(r.rest)
	if size <= 0 || size > bytesMax {
		r.failed = true
		return 0
	}
	r.rest = r.rest[size:]
	return int64(n>>1) ^ -int64(n&1)
}

// bytes returns nil for null.
func (r *reader) bytes() []byte {
	n := r.number(binary.MaxVarintLen32)
	if n < 0 || n > int64(len(r.rest)) {
		r.failed = r.failed || n != nullLength
		return nil
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

func appendNumber(dst []byte, n int) []byte { return binary.AppendVarint(dst, int64(n)) }

func appendBytes(dst, b []byte) []byte {
	if b == nil {
		return appendNumber(dst, nullLength)
	}
	return append(appendNumber(dst, len(b)), b...)
}

// replaceNumber writes a length or a count over the guess in dst[from:to]. It moves the rest of dst
// if their widths differ. That is rare, and cheaper than measuring each message before converting it.
func replaceNumber(dst []byte, from, to, n int) []byte {
	if width := bits.Len(uint(n))/7 + 1; width == to-from {
		binary.PutVarint(dst[from:], int64(n))
		return dst
	}
	var space [binary.MaxVarintLen64]byte
	return slices.Replace(dst, from, to, appendNumber(space[:0], n)...)
}
