package usertext

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"unicode/utf16"
	"unicode/utf8"
)

var errBadUTF16 = errors.New("the text began as UTF-16, but has half a character here")

// NewReader converts UTF-16 to UTF-8, and drops a byte-order mark at the start. Input in any
// other encoding passes unchanged, unless OtherFormat names it. The reader never holds a complete
// line back, so r may be a pipe that stays open.
func NewReader(r io.Reader) io.Reader { return &reader{source: r, raw: make([]byte, 0, 64<<10)} }

type reader struct {
	source  io.Reader
	known   bool             // the encoding is known
	order   binary.ByteOrder // nil unless it is UTF-16
	raw     []byte           // read, and not yet converted
	text    bytes.Buffer     // converted, and not yet taken
	failure error            // comes after text
}

func (r *reader) Read(p []byte) (int, error) {
	for r.text.Len() == 0 {
		if r.failure != nil {
			return 0, r.failure
		}
		if r.known && r.order == nil {
			return r.source.Read(p)
		}
		r.fill()
	}
	return r.text.Read(p)
}

// markBytesMax is the length of the longest byte-order mark.
const markBytesMax = 4

// fill reads once, and converts what it can.
func (r *reader) fill() {
	n, err := r.source.Read(r.raw[len(r.raw):cap(r.raw)])
	r.raw = r.raw[:len(r.raw)+n]
	r.failure = err
	if !r.known {
		if len(r.raw) < markBytesMax && err == nil && !bytes.Contains(r.raw, []byte{'\n'}) {
			return
		}
		r.detect()
	}
	if r.order != nil {
		r.convert()
	}
}

// detect finds the encoding by the first bytes.
func (r *reader) detect() {
	starts := func(mark string) bool { return bytes.HasPrefix(r.raw, []byte(mark)) }
	r.known = true
	switch other := OtherFormat(r.raw); {
	case other != nil:
		r.failure = other
	case starts("\xFF\xFE"), starts("\xFE\xFF"):
		r.order = order(r.raw)
		r.raw = append(r.raw[:0], r.raw[2:]...)
	case order(r.raw) != nil && len(r.raw) >= markBytesMax && !hasZeroUnit(r.raw):
		r.order = order(r.raw)
	default:
		r.text.Write(bytes.TrimPrefix(r.raw, []byte(ByteOrderMark)))
	}
}

// hasZeroUnit tells binary data from UTF-16 without a mark: text has no character zero.
func hasZeroUnit(raw []byte) bool {
	for ; len(raw) >= 2; raw = raw[2:] {
		if raw[0] == 0 && raw[1] == 0 {
			return true
		}
	}
	return false
}

// convert moves the whole characters of raw to text.
func (r *reader) convert() {
	rest := r.raw
	for len(rest) >= 2 {
		char := rune(r.order.Uint16(rest))
		size := 2
		if utf16.IsSurrogate(char) {
			size = 4
			if len(rest) < size {
				break
			}
			char = utf16.DecodeRune(char, rune(r.order.Uint16(rest[2:])))
			if char == utf8.RuneError {
				r.failure = errBadUTF16
				return
			}
		}
		r.text.WriteRune(char)
		rest = rest[size:]
	}
	r.raw = append(r.raw[:0], rest...)
	if len(rest) > 0 && errors.Is(r.failure, io.EOF) {
		r.failure = errBadUTF16
	}
}
