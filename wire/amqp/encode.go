package amqp

import (
	"encoding/binary"
	"fmt"
	"math"
)

// Values to encode are nil, bool, int64, float64, string, []byte, or of these types.
type (
	Symbol    string // the type of annotations' keys, content types and content encodings
	Timestamp int64  // Unix milliseconds
	List      []any
	Map       []any // keys and values alternate
)

// List returns the value of the properties section.
func (p *Properties) List() (list List) {
	for _, field := range p.fields() {
		list = append(list, *field)
	}
	return list
}

// AppendSection appends a section with its value to dst.
func AppendSection(dst []byte, section byte, value any) []byte {
	return appendValue(append(dst, typeDescribed, typeSmallUlong, section), value)
}

// AppendData appends a data section to dst. That section alone is a complete message.
func AppendData(dst, body []byte) []byte {
	return appendSized(append(dst, typeDescribed, typeSmallUlong, sectionData), typeBinary, body)
}

func appendValue(dst []byte, value any) []byte {
	switch v := value.(type) {
	case nil:
		return append(dst, typeNull)
	case bool:
		if v {
			return append(dst, typeTrue)
		}
		return append(dst, typeFalse)
	case int64:
		return binary.BigEndian.AppendUint64(append(dst, typeLong), uint64(v))
	case Timestamp:
		return binary.BigEndian.AppendUint64(append(dst, typeTimestamp), uint64(v))
	case float64:
		return binary.BigEndian.AppendUint64(append(dst, typeDouble), math.Float64bits(v))
	case []byte:
		return appendSized(dst, typeBinary, v)
	case string:
		return appendSized(dst, typeString, []byte(v))
	case Symbol:
		return appendSized(dst, typeSymbol, []byte(v))
	case List:
		return appendItems(dst, typeList, v)
	case Map:
		return appendItems(dst, typeMap, v)
	}
	panic(fmt.Sprintf("amqp: can't encode a %T", value))
}

// appendSized appends code, length and content.
func appendSized(dst []byte, code byte, content []byte) []byte {
	if len(content) <= math.MaxUint8 {
		return append(append(dst, code, byte(len(content))), content...)
	}
	return append(binary.BigEndian.AppendUint32(append(dst, code|wide), uint32(len(content))), content...)
}

// appendItems appends code, size of the rest, number of items, and the items.
func appendItems(dst []byte, code byte, items []any) []byte {
	content := binary.BigEndian.AppendUint32(nil, uint32(len(items)))
	for _, item := range items {
		content = appendValue(content, item)
	}
	return append(binary.BigEndian.AppendUint32(append(dst, code|wide), uint32(len(content))), content...)
}
