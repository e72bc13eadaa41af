package amqp

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/millrace/millrace/wire/internal/amqp10"
)

// Values to encode are nil, bool, int32, int64, uint32, uint64, float64, string, []byte, or of these types.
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
	return appendValue(append(dst, amqp10.Described, amqp10.SmallUlong, section), value)
}

// AppendData appends a data section to dst. That section alone is a complete message.
func AppendData(dst, body []byte) []byte {
	return amqp10.AppendSized(append(dst, amqp10.Described, amqp10.SmallUlong, amqp10.SectionData), amqp10.Binary, body)
}

func appendValue(dst []byte, value any) []byte {
	switch v := value.(type) {
	case nil:
		return append(dst, amqp10.Null)
	case bool:
		if v {
			return append(dst, amqp10.True)
		}
		return append(dst, amqp10.False)
	case int32:
		return binary.BigEndian.AppendUint32(append(dst, amqp10.Int), uint32(v))
	case int64:
		return binary.BigEndian.AppendUint64(append(dst, amqp10.Long), uint64(v))
	case uint32:
		return binary.BigEndian.AppendUint32(append(dst, amqp10.Uint), v)
	case uint64:
		return binary.BigEndian.AppendUint64(append(dst, amqp10.Ulong), v)
	case Timestamp:
		return binary.BigEndian.AppendUint64(append(dst, amqp10.Timestamp), uint64(v))
	case float64:
		return binary.BigEndian.AppendUint64(append(dst, amqp10.Double), math.Float64bits(v))
	case []byte:
		return amqp10.AppendSized(dst, amqp10.Binary, v)
	case string:
		return amqp10.AppendSized(dst, amqp10.String, v)
	case Symbol:
		return amqp10.AppendSized(dst, amqp10.Symbol, v)
	case List:
		return appendItems(dst, amqp10.List, v)
	case Map:
		return appendItems(dst, amqp10.Map, v)
	}
	panic(fmt.Sprintf("amqp: can't encode a %T", value))
}

// appendItems appends code, size of the rest, number of items, and the items.
func appendItems(dst []byte, code byte, items []any) []byte {
	content := binary.BigEndian.AppendUint32(nil, uint32(len(items)))
	for _, item := range items {
		content = appendValue(content, item)
	}
	return append(binary.BigEndian.AppendUint32(append(dst, code|amqp10.Wide), uint32(len(content))), content...)
}
