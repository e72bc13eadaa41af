// Package fields reads the big-endian fields of a message one after the other.
//
// A decoder reads all fields as if they were there, and asks Done once at the end. The package
// knows no format, and does not allocate except for Text.
package fields

import "encoding/binary"

// Reader consumes a message. After the first failure, every read returns zero.
type Reader struct {
	rest   []byte // empty after a failure
	failed bool
}

// NewReader returns a Reader at the start of a message.
func NewReader(message []byte) Reader { return Reader{rest: message} }

// Bytes reads n bytes. They alias the message, and appending to them does not overwrite it.
func (r *Reader) Bytes(n int) []byte {
	if n < 0 || n > len(r.rest) {
		r.Fail()
		return nil
	}
	field := r.rest[:n:n]
	r.rest = r.rest[n:]
	return field
}

// U8 reads one byte.
func (r *Reader) U8() uint8 {
	if b := r.Bytes(1); b != nil {
		return b[0]
	}
	return 0
}

// U16 reads a number of two bytes.
func (r *Reader) U16() uint16 {
	if b := r.Bytes(2); b != nil {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

// U32 reads a number of four bytes.
func (r *Reader) U32() uint32 {
	if b := r.Bytes(4); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

// U64 reads a number of eight bytes.
func (r *Reader) U64() uint64 {
	if b := r.Bytes(8); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

// Short reads a length of one byte, and that many bytes.
func (r *Reader) Short() []byte { return r.Bytes(int(r.U8())) }

// Text is Short as a string.
func (r *Reader) Text() string { return string(r.Short()) }

// Rest returns the unread bytes without consuming them. There are none after a failure.
func (r *Reader) Rest() []byte { return r.rest }

// More reports whether unread bytes are left. A failure ends a loop over More.
func (r *Reader) More() bool { return len(r.rest) > 0 }

// Fail marks the message as malformed.
func (r *Reader) Fail() {
	r.rest = nil
	r.failed = true
}

// Require fails unless ok is true.
func (r *Reader) Require(ok bool) {
	if !ok {
		r.Fail()
	}
}

// Failed reports whether a field was missing or invalid so far.
func (r *Reader) Failed() bool { return r.failed }

// Done reports whether all fields were valid and no bytes are left.
func (r *Reader) Done() bool { return !r.failed && len(r.rest) == 0 }
