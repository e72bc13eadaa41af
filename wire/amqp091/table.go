package amqp091

import (
	"encoding/binary"
	"iter"
	"math"
)

// DepthMax bounds the nesting of tables and arrays, and with it the stack of their readers.
const DepthMax = 16

// ShortMax is the length of the longest short string, such as a name in a table.
const ShortMax = 255

// Type is the letter that stands before a value.
type Type byte

// The types are RabbitMQ's, which differ from those of the specification.
const (
	Bool      Type = 't'
	Int8      Type = 'b'
	Uint8     Type = 'B'
	Int16     Type = 's'
	Uint16    Type = 'u'
	Int32     Type = 'I'
	Uint32    Type = 'i'
	Int64     Type = 'l' // a decoder also reads 'L' as Int64
	Float32   Type = 'f'
	Float64   Type = 'd'
	Decimal   Type = 'D' // scale u8, value u32
	Timestamp Type = 'T' // seconds, u64
	Void      Type = 'V'
	String    Type = 'S'
	Bytes     Type = 'x'
	Array     Type = 'A'
	Nested    Type = 'F' // a Table
)

// width returns the size of a value, or -1 if a length of four bytes precedes it.
func (t Type) width() (n int, known bool) {
	switch t {
	case Void:
		return 0, true
	case Bool, Int8, Uint8:
		return 1, true
	case Int16, Uint16:
		return 2, true
	case Int32, Uint32, Float32:
		return 4, true
	case Decimal:
		return 5, true
	case Int64, Float64, Timestamp:
		return 8, true
	case String, Bytes, Array, Nested:
		return -1, true
	}
	return 0, false
}

// Value is one value of a table or an array. The zero Value stands for a missing one.
type Value struct {
	Type Type
	Data []byte // big-endian, without the letter and the length
}

// Table is an encoded field table without its leading length. Nil is the empty table.
//
//	name: length u8, bytes │ type u8 │ value │ name …
type Table []byte

// All yields the names and values in their order. A name may occur more than once.
func (t Table) All() iter.Seq2[[]byte, Value] {
	return func(yield func([]byte, Value) bool) {
		for rest := []byte(t); len(rest) > 0; {
			name, value, after, ok := splitField(rest)
			if !ok || !yield(name, value) {
				return
			}
			rest = after
		}
	}
}

// Get returns the first value with the name.
func (t Table) Get(name string) (Value, bool) {
	for found, value := range t.All() {
		if string(found) == name {
			return value, true
		}
	}
	return Value{}, false
}

// Valid reports whether the table is well formed at every depth.
func (t Table) Valid() bool { return Value{Type: Nested, Data: t}.valid(0) }

// With appends a field, as append does.
func (t Table) With(name string, value Value) Table { return AppendValue(AppendName(t, name), value) }

func (v Value) valid(depth int) bool {
	if v.Type != Nested && v.Type != Array {
		return true
	}
	ok := depth <= DepthMax
	for rest := v.Data; ok && len(rest) > 0; {
		var item Value
		if v.Type == Nested {
			_, item, rest, ok = splitField(rest)
		} else {
			item, rest, ok = splitValue(rest)
		}
		ok = ok && item.valid(depth+1)
	}
	return ok
}

func splitField(b []byte) (name []byte, value Value, rest []byte, ok bool) {
	end := 1 + int(b[0])
	if len(b) < end {
		return nil, Value{}, nil, false
	}
	value, rest, ok = splitValue(b[end:])
	return b[1:end:end], value, rest, ok
}

func splitValue(b []byte) (value Value, rest []byte, ok bool) {
	if len(b) == 0 {
		return Value{}, nil, false
	}
	kind := Type(b[0])
	b = b[1:]
	if kind == 'L' {
		kind = Int64
	}
	width, known := kind.width()
	size := uint64(width)
	if width < 0 && len(b) >= 4 {
		size = uint64(binary.BigEndian.Uint32(b))
		b = b[4:]
	}
	if !known || size > uint64(len(b)) {
		return Value{}, nil, false
	}
	return Value{Type: kind, Data: b[:size:size]}, b[size:], true
}

// Bits returns the bytes of a value of fixed width as an unsigned number.
func (v Value) Bits() (n uint64) {
	for _, b := range v.Data {
		n = n<<8 | uint64(b)
	}
	return n
}

// Int returns an integer of any width.
func (v Value) Int() (n int64, ok bool) {
	switch v.Type {
	case Uint8, Uint16, Uint32:
		return int64(v.Bits()), true
	case Int8, Int16, Int32, Int64:
		unused := 64 - 8*len(v.Data)
		return int64(v.Bits()) << unused >> unused, true
	}
	return 0, false
}

// Float returns a floating-point number of either width.
func (v Value) Float() (f float64, ok bool) {
	switch v.Type {
	case Float32:
		return float64(math.Float32frombits(uint32(v.Bits()))), true
	case Float64:
		return math.Float64frombits(v.Bits()), true
	}
	return 0, false
}

// Bool returns a boolean.
func (v Value) Bool() (value, ok bool) { return v.Type == Bool && v.Bits() != 0, v.Type == Bool }

// Text returns a String or Bytes.
func (v Value) Text() (text string, ok bool) {
	if v.Type != String && v.Type != Bytes {
		return "", false
	}
	return string(v.Data), true
}

// Table returns a nested table. It is empty for any other type.
func (v Value) Table() Table {
	if v.Type != Nested {
		return nil
	}
	return v.Data
}

// Items yields the values of an array, and nothing for any other type.
func (v Value) Items() iter.Seq[Value] {
	return func(yield func(Value) bool) {
		for rest := v.Data; v.Type == Array && len(rest) > 0; {
			item, after, ok := splitValue(rest)
			if !ok || !yield(item) {
				return
			}
			rest = after
		}
	}
}

// Number returns a value of fixed width with the low bytes of bits.
func Number(kind Type, bits uint64) Value {
	return Value{Type: kind, Data: AppendNumber(nil, kind, bits)[1:]}
}

// Text returns a String.
func Text(text string) Value { return Value{Type: String, Data: []byte(text)} }

// Flag returns a Bool.
func Flag(on bool) Value {
	if on {
		return Number(Bool, 1)
	}
	return Number(Bool, 0)
}

// AppendName appends a short string, such as the name of a field. It truncates the string at ShortMax.
func AppendName[S ~string | ~[]byte](b []byte, name S) []byte {
	name = name[:min(len(name), ShortMax)]
	return append(append(b, byte(len(name))), name...)
}

// AppendValue appends a value with its type.
func AppendValue(b []byte, v Value) []byte {
	b = append(b, byte(v.Type))
	if width, _ := v.Type.width(); width < 0 {
		b = binary.BigEndian.AppendUint32(b, uint32(len(v.Data)))
	}
	return append(b, v.Data...)
}

// AppendNumber appends a value of fixed width with the low bytes of bits.
func AppendNumber(b []byte, kind Type, bits uint64) []byte {
	b = append(b, byte(kind))
	width, _ := kind.width()
	for i := width - 1; i >= 0; i-- {
		b = append(b, byte(bits>>(8*i)))
	}
	return b
}

// BeginValue starts a String, Bytes, Array or Nested. Append its content, and then call EndValue.
func BeginValue(b []byte, kind Type) (longer []byte, start int) {
	return append(b, byte(kind), 0, 0, 0, 0), len(b) + 5
}

// EndValue fills in the length of the value whose content began at start.
func EndValue(b []byte, start int) []byte {
	binary.BigEndian.PutUint32(b[start-4:], uint32(len(b)-start))
	return b
}
