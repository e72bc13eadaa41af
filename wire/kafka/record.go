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

// A reader takes fields from the front of data. After a failure, its results mean nothing.
type reader struct {
	data   []byte
	at     int // moving an index costs less than storing a shorter slice
	failed bool
}

func (r *reader) rest() []byte { return r.data[r.at:] }

// record reads the next record, and reports whether it is well-formed up to its headers.
func (r *reader) record(into *record) bool {
	if size := into.readUsual(r.rest()); size > 0 && !r.failed {
		r.at += size
		return true
	}
	return r.anyRecord(into)
}

func (r *reader) anyRecord(into *record) bool {
	encoded := r.bytes()
	if r.failed || len(encoded) == 0 {
		return false
	}
	fields := reader{data: encoded, at: 1}
	into.timeDelta = fields.number(binary.MaxVarintLen64)
	into.offsetDelta = fields.number(binary.MaxVarintLen32)
	into.key = fields.bytes()
	into.value = fields.bytes()
	into.headers = fields.rest()
	return !fields.failed
}

// readUsual is anyRecord for a record that has a value, and whose numbers take at most two bytes. It returns the
// record's size, or 0 for any other. It is faster because it keeps its place in a register, and calls nothing.
func (r *record) readUsual(data []byte) (size int) {
	length, at := shortNumber(data, 0)
	if size = at + length; at < 0 || length < 0 || size > len(data) {
		return 0
	}
	data = data[:size]
	timeDelta, at := shortNumber(data, at+1)
	offsetDelta, at := shortNumber(data, at)
	keyLength, keyAt := shortNumber(data, at)
	valueLength, valueAt := shortNumber(data, keyAt+max(keyLength, 0))
	if keyAt < 0 || keyLength < nullLength || valueAt < 0 || valueLength < 0 || valueAt+valueLength > size {
		return 0
	}
	r.timeDelta = int64(timeDelta)
	r.offsetDelta = int64(offsetDelta)
	r.key = nil
	if keyLength >= 0 {
		r.key = data[keyAt : keyAt+keyLength]
	}
	r.value = data[valueAt : valueAt+valueLength]
	r.headers = data[valueAt+valueLength:]
	return size
}

// shortNumber reads a number of one or two bytes, and returns the index behind it. That is negative if it
// fails, or if at was. It also fails at the last byte of data.
func shortNumber(data []byte, at int) (n, next int) {
	if at < 0 || at+1 >= len(data) {
		return 0, -1
	}
	if n = int(data[at]); n >= 0x80 {
		at++
		if n += int(data[at])<<7 - 0x80; n >= 1<<14 {
			at = -2
		}
	}
	return n>>1 ^ -(n & 1), at + 1
}

// number fails beyond bytesMax, as Java's reader does. Headers can reach it as they were written.
func (r *reader) number(bytesMax int) int64 {
	var n uint64
	switch b := r.rest(); {
	case len(b) > 0 && b[0] < 0x80:
		n = uint64(b[0])
		r.at++
	case len(b) > 1 && b[1] < 0x80:
		n = uint64(b[0]&0x7f) | uint64(b[1])<<7
		r.at += 2
	default:
		var size int
		if n, size = binary.Uvarint(b); size <= 0 || size > bytesMax {
			r.failed = true
			return 0
		}
		r.at += size
	}
	return int64(n>>1) ^ -int64(n&1)
}

// header is bytes twice. It is faster if both are below 64 bytes, whose lengths take one byte.
func (r *reader) header() (name, value []byte) {
	const longOrNull = 0x81
	if b := r.rest(); len(b) > 0 && b[0]&longOrNull == 0 {
		if at := 1 + int(b[0]>>1); at < len(b) && b[at]&longOrNull == 0 {
			if end := at + 1 + int(b[at]>>1); end <= len(b) {
				r.at += end
				return b[1:at], b[at+1 : end]
			}
		}
	}
	return r.bytes(), r.bytes()
}

// bytes returns nil for null.
func (r *reader) bytes() []byte {
	n := r.number(binary.MaxVarintLen32)
	if n < 0 || n > int64(len(r.data)-r.at) {
		r.failed = r.failed || n != nullLength
		return nil
	}
	from := r.at
	r.at += int(n)
	return r.data[from:r.at]
}

func zigzag(n int64) uint64 { return uint64(n<<1) ^ uint64(n>>63) }

func numberBytes(n int64) int { return int(uint(bits.Len64(zigzag(n)|1)+6) / 7) }

// putNumber returns the index behind the number.
func putNumber(dst []byte, at int, n int64) int {
	rest := zigzag(n)
	for ; rest >= 0x80; rest >>= 7 {
		dst[at] = byte(rest) | 0x80
		at++
	}
	dst[at] = byte(rest)
	return at + 1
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
	if numberBytes(int64(n)) == to-from {
		putNumber(dst, from, int64(n))
		return dst
	}
	var space [binary.MaxVarintLen64]byte
	return slices.Replace(dst, from, to, appendNumber(space[:0], n)...)
}
