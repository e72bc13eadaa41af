package kafka

import (
	"encoding/hex"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/millrace/millrace/wire/internal/amqp10"
)

// scalarBytesMax is the longest text of a value with a fixed width, which is a UUID's.
const scalarBytesMax = 36

// appendAsText appends a value's text with its length, or a null. It appends nothing for a list,
// a map, an array or a decimal.
func appendAsText(dst []byte, v amqp10.Value) (_ []byte, ok bool) {
	if text := v.Text(); text != nil || v.Code == amqp10.Null {
		return appendBytes(dst, text), true
	}
	var space [scalarBytesMax]byte
	text := appendScalar(space[:0], v)
	if len(text) == 0 {
		return dst, false
	}
	return appendBytes(dst, text), true
}

func appendScalar(dst []byte, v amqp10.Value) []byte {
	if n, ok := v.Unsigned(); ok {
		return strconv.AppendUint(dst, n, 10)
	}
	if on, ok := v.Boolean(); ok {
		return strconv.AppendBool(dst, on)
	}
	switch v.Code {
	case amqp10.Byte, amqp10.Short, amqp10.SmallInt, amqp10.Int, amqp10.SmallLong, amqp10.Long, amqp10.Timestamp:
		return strconv.AppendInt(dst, amqp10.Signed(v.Content), 10)
	case amqp10.Float:
		return appendFloat(dst, float64(math.Float32frombits(uint32(amqp10.Unsigned(v.Content)))), 32)
	case amqp10.Double:
		return appendFloat(dst, math.Float64frombits(amqp10.Unsigned(v.Content)), 64)
	case amqp10.Char:
		return utf8.AppendRune(dst, rune(amqp10.Unsigned(v.Content)))
	case amqp10.UUID:
		rest := v.Content
		for _, n := range [...]int{4, 2, 2, 2} {
			dst = append(hex.AppendEncode(dst, rest[:n]), '-')
			rest = rest[n:]
		}
		return hex.AppendEncode(dst, rest)
	}
	return dst
}

// appendFloat writes what Java, Python, JavaScript and Go can all parse. It avoids an exponent
// where JavaScript does, because clients in that language send whole numbers as doubles.
func appendFloat(dst []byte, f float64, bits int) []byte {
	switch size := math.Abs(f); {
	case math.IsInf(f, 1):
		return append(dst, "Infinity"...)
	case math.IsInf(f, -1):
		return append(dst, "-Infinity"...)
	case size >= 1e-6 && size < 1e21:
		return strconv.AppendFloat(dst, f, 'f', -1, bits)
	}
	return strconv.AppendFloat(dst, f, 'g', -1, bits)
}
