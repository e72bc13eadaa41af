package amqp

import "encoding/binary"

// The codes of sections, in the order in which a message has them.
const (
	sectionHeader                = 0x70
	SectionAnnotations           = 0x72
	SectionProperties            = 0x73
	SectionApplicationProperties = 0x74
	sectionData                  = 0x75
	sectionSequence              = 0x76
	sectionValue                 = 0x77
	sectionFooter                = 0x78
)

// A value starts with the code of its type. The code's high nibble gives the width of the rest.
const (
	typeDescribed  = 0x00
	typeNull       = 0x40
	typeTrue       = 0x41
	typeFalse      = 0x42
	typeEmptyList  = 0x45
	typeSmallUlong = 0x53
	typeBoolean    = 0x56
	typeFloat      = 0x72
	typeChar       = 0x73
	typeUlong      = 0x80
	typeLong       = 0x81
	typeDouble     = 0x82
	typeTimestamp  = 0x83
	typeUUID       = 0x98
	typeBinary     = 0xa0
	typeString     = 0xa1
	typeSymbol     = 0xa3
	typeList       = 0xc0
	typeMap        = 0xc1
	typeArray      = 0xe0
	// wide turns a code with a length of one byte into the code with a length of four.
	wide = 0x10
)

// Body returns a message's data sections, joined if there are several, or its text or binary
// value. ok is false for any other input. The body may share message's memory.
func Body(message []byte) (body []byte, ok bool) {
	for len(message) > 0 {
		section, value, ok := cutDescriptor(message)
		if !ok {
			return nil, false
		}
		var part []byte
		if part, message, ok = cutContent(value[0], value[1:]); !ok {
			return nil, false
		}
		switch code := value[0] &^ wide; {
		case section != sectionData && section != sectionValue:
		case code != typeBinary && code != typeString, section == sectionValue && body != nil:
			return nil, false
		case body == nil:
			body = part
		default:
			body = append(body, part...)
		}
	}
	return body, body != nil
}

// cutDescriptor reads a section's descriptor. If ok is true, rest is not empty.
func cutDescriptor(b []byte) (section byte, rest []byte, ok bool) {
	switch {
	case len(b) > 3 && b[0] == typeDescribed && b[1] == typeSmallUlong:
		section, rest = b[2], b[3:]
	case len(b) > 10 && b[0] == typeDescribed && b[1] == typeUlong && binary.BigEndian.Uint64(b[2:]) < 256:
		section, rest = b[9], b[10:]
	}
	return section, rest, section >= sectionHeader && section <= sectionFooter
}

// cutContent splits the bytes after a type code into the value's content and the rest. Appending
// to content does not change b.
func cutContent(code byte, b []byte) (content, rest []byte, ok bool) {
	var size uint64
	switch width := code >> 4; {
	case width >= 0xa:
		size, b, ok = cutLength(code, b)
	case width >= 5: // 1, 2, 4, 8 or 16 bytes
		size, ok = 1<<(width-5), true
	default:
		ok = width == 4
	}
	if !ok || size > uint64(len(b)) {
		return nil, nil, false
	}
	return b[:size:size], b[size:], true
}

// cutLength reads a size or a count, which has one byte or four.
func cutLength(code byte, b []byte) (n uint64, rest []byte, ok bool) {
	width := 1
	if code&wide != 0 {
		width = 4
	}
	if len(b) < width {
		return 0, nil, false
	}
	return unsigned(b[:width]), b[width:], true
}

func unsigned(b []byte) (n uint64) {
	for _, c := range b {
		n = n<<8 | uint64(c)
	}
	return n
}
