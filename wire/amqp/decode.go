package amqp

import (
	"fmt"
	"math"
	"unicode/utf8"

	"github.com/millrace/millrace/wire/internal/amqp10"
)

const (
	// DepthMax bounds the nesting of values, and with it the decoder's stack.
	DepthMax = 16
	// ValuesMax bounds the values of one message. An array of nulls can declare four billion
	// values in ten bytes.
	ValuesMax = 4096
	// exactMax is the largest integer up to which JavaScript and jq don't round.
	exactMax = 1 << 53
)

// A decoder reads the values of one message. After a failure its results mean nothing.
type decoder struct {
	values int
	failed bool
	exact  bool // keep the values that JSON can't carry
}

// require records a failure unless ok is true. It reports whether decoding can go on.
func (d *decoder) require(ok bool) bool {
	d.failed = d.failed || !ok
	return !d.failed
}

func (d *decoder) value(b []byte, depth int) (value any, rest []byte) {
	code, b := d.typeCode(b, depth)
	return d.content(code, b, depth)
}

// typeCode reads a type code, and skips the descriptors before it.
func (d *decoder) typeCode(b []byte, depth int) (code byte, rest []byte) {
	for d.require(len(b) > 0 && depth <= DepthMax) {
		if b[0] != amqp10.Described {
			return b[0], b[1:]
		}
		_, b = d.value(b[1:], depth+1)
	}
	return 0, nil
}

// content reads a value whose type is known.
func (d *decoder) content(code byte, b []byte, depth int) (value any, rest []byte) {
	content, rest, ok := amqp10.SplitContent(code, b)
	d.values++
	switch {
	case !d.require(ok && d.values <= ValuesMax):
		return nil, nil
	case code < amqp10.List && d.exact:
		return exactScalar(code, content), rest
	case code < amqp10.List:
		return scalar(code, content), rest
	case code&^amqp10.Wide == amqp10.Map:
		return d.pairs(d.items(code, content, depth+1)), rest
	}
	return d.items(code, content, depth+1), rest
}

// items reads the content of a list, map or array. The items of an array share one type code.
func (d *decoder) items(code byte, b []byte, depth int) []any {
	count, b, ok := amqp10.SplitLength(code, b)
	d.require(ok)
	items := []any{}
	var itemCode byte
	for i := uint64(0); i < count && !d.failed; i++ {
		if i == 0 || code < amqp10.Array {
			itemCode, b = d.typeCode(b, depth)
		}
		var item any
		item, b = d.content(itemCode, b, depth)
		items = append(items, item)
	}
	return items
}

// pairs makes a map of alternating keys and values. Keys become strings, as JSON requires.
func (d *decoder) pairs(items []any) map[string]any {
	d.require(len(items)%2 == 0)
	pairs := map[string]any{}
	for ; len(items) >= 2; items = items[2:] {
		switch key := items[0].(type) {
		case string, int64, uint64, float64, bool:
			pairs[fmt.Sprint(key)] = items[1]
		default:
			d.require(false)
		}
	}
	return pairs
}

func scalar(code byte, b []byte) any {
	switch code {
	case amqp10.Null:
		return nil
	case amqp10.True, amqp10.False, amqp10.Boolean:
		return code == amqp10.True || amqp10.Unsigned(b) != 0
	case amqp10.EmptyList:
		return []any{}
	case amqp10.ZeroUint, amqp10.ZeroUlong, amqp10.Ubyte, amqp10.SmallUint, amqp10.SmallUlong, amqp10.Ushort, amqp10.Uint, amqp10.Ulong:
		n := amqp10.Unsigned(b)
		return number(n, n <= exactMax)
	case amqp10.Byte, amqp10.SmallInt, amqp10.SmallLong, amqp10.Short, amqp10.Int, amqp10.Long, amqp10.Timestamp:
		n := amqp10.Signed(b)
		return number(n, -exactMax <= n && n <= exactMax)
	case amqp10.Float:
		f := math.Float32frombits(uint32(amqp10.Unsigned(b)))
		return number(f, math.Abs(float64(f)) <= math.MaxFloat64)
	case amqp10.Double:
		f := math.Float64frombits(amqp10.Unsigned(b))
		return number(f, math.Abs(f) <= math.MaxFloat64)
	case amqp10.Char:
		return string(rune(amqp10.Unsigned(b)))
	case amqp10.UUID:
		return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
	}
	if code >= amqp10.Binary && utf8.Valid(b) {
		return string(b)
	}
	return Bytes{b} // also decimals
}

// exactScalar is scalar without the concessions to JSON.
func exactScalar(code byte, b []byte) any {
	switch code {
	case amqp10.Ulong:
		return amqp10.Unsigned(b)
	case amqp10.Long:
		return amqp10.Signed(b)
	case amqp10.Timestamp:
		return Timestamp(amqp10.Signed(b))
	case amqp10.Float:
		return float64(math.Float32frombits(uint32(amqp10.Unsigned(b))))
	case amqp10.Double:
		return math.Float64frombits(amqp10.Unsigned(b))
	case amqp10.Binary, amqp10.Binary | amqp10.Wide:
		return b
	}
	value := scalar(code, b)
	if other, ok := value.(Bytes); ok {
		return other.Base64
	}
	return value
}

// number returns n as a string unless JSON can carry it.
func number(n any, fitsJSON bool) any {
	if fitsJSON {
		return n
	}
	return fmt.Sprint(n)
}
