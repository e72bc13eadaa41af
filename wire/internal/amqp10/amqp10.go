// Package amqp10 has the type codes of AMQP 1.0, and splits encoded values without decoding them.
//
// Packages amqp, convert, kafka and sqlfilter share it. The first shows the layout of a message.
package amqp10

import (
	"encoding/binary"
	"math"
)

// The codes of sections, in the order in which a message has them.
const (
	SectionHeader                = 0x70
	SectionAnnotations           = 0x72
	SectionProperties            = 0x73
	SectionApplicationProperties = 0x74
	SectionData                  = 0x75
	SectionSequence              = 0x76
	SectionValue                 = 0x77
	SectionFooter                = 0x78
)

// A value starts with the code of its type. The code's high nibble gives the width of the rest.
const (
	Described  = 0x00
	Null       = 0x40
	True       = 0x41
	False      = 0x42
	ZeroUint   = 0x43
	ZeroUlong  = 0x44
	EmptyList  = 0x45
	Ubyte      = 0x50
	Byte       = 0x51
	SmallUint  = 0x52
	SmallUlong = 0x53
	SmallInt   = 0x54
	SmallLong  = 0x55
	Boolean    = 0x56
	Ushort     = 0x60
	Short      = 0x61
	Uint       = 0x70
	Int        = 0x71
	Float      = 0x72
	Char       = 0x73
	Ulong      = 0x80
	Long       = 0x81
	Double     = 0x82
	Timestamp  = 0x83
	UUID       = 0x98
	Binary     = 0xa0
	String     = 0xa1
	Symbol     = 0xa3
	List       = 0xc0
	Map        = 0xc1
	Array      = 0xe0
	// Wide turns a code with a length of one byte into the code with a length of four.
	Wide = 0x10
)

// SplitDescriptor reads a section's descriptor. If ok is true, rest is not empty.
func SplitDescriptor(b []byte) (section byte, rest []byte, ok bool) {
	switch {
	case len(b) > 3 && b[0] == Described && b[1] == SmallUlong:
		section = b[2]
		rest = b[3:]
	case len(b) > 10 && b[0] == Described && b[1] == Ulong && binary.BigEndian.Uint64(b[2:]) < 256:
		section = b[9]
		rest = b[10:]
	}
	return section, rest, section >= SectionHeader && section <= SectionFooter
}

// SplitContent splits the bytes after a type code into the value's content and the rest. Appending
// to content does not change b.
func SplitContent(code byte, b []byte) (content, rest []byte, ok bool) {
	var size uint64
	switch width := code >> 4; {
	case width >= 0xa:
		size, b, ok = SplitLength(code, b)
	case width >= 5: // 1, 2, 4, 8 or 16 bytes
		size = 1 << (width - 5)
		ok = true
	default:
		ok = width == 4
	}
	if !ok || size > uint64(len(b)) {
		return nil, nil, false
	}
	return b[:size:size], b[size:], true
}

// SplitLength reads a size or a count, which has one byte or four.
func SplitLength(code byte, b []byte) (n uint64, rest []byte, ok bool) {
	width := 1
	if code&Wide != 0 {
		width = 4
	}
	if len(b) < width {
		return 0, nil, false
	}
	return Unsigned(b[:width]), b[width:], true
}

// Unsigned reads a big-endian number of up to eight bytes.
func Unsigned(b []byte) (n uint64) {
	for _, c := range b {
		n = n<<8 | uint64(c)
	}
	return n
}

// Signed is Unsigned for a number with a sign.
func Signed(b []byte) int64 {
	unused := 64 - 8*len(b)
	return int64(Unsigned(b)) << unused >> unused
}

// AppendSized appends code, length and content.
func AppendSized[S ~string | ~[]byte](dst []byte, code byte, content S) []byte {
	if len(content) <= math.MaxUint8 {
		return append(append(dst, code, byte(len(content))), content...)
	}
	return append(binary.BigEndian.AppendUint32(append(dst, code|Wide), uint32(len(content))), content...)
}
