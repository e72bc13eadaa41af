package sqlfilter

import (
	"bytes"
	"math"
)

type kind uint8

const (
	kindNull kind = iota
	kindFalse
	kindTrue
	kindInteger
	kindFloat
	kindBytes // a string, a symbol, a binary or a UUID
)

// A value is a field, a constant or a result. The zero value is NULL.
// An integer has a sign and a magnitude, so that both long and ulong fit.
type value struct {
	kind     kind
	negative bool   // of an integer other than 0
	bits     uint64 // an integer's magnitude, or a finite float
	bytes    []byte
}

func booleanValue(b bool) value {
	if b {
		return value{kind: kindTrue}
	}
	return value{kind: kindFalse}
}

func bytesValue(b []byte) value { return value{kind: kindBytes, bytes: b} }

func integerValue(magnitude uint64, negative bool) value {
	return value{kind: kindInteger, bits: magnitude, negative: negative && magnitude != 0}
}

func signedValue(n int64) value {
	if n < 0 {
		return integerValue(-uint64(n), true)
	}
	return integerValue(uint64(n), false)
}

// floatValue returns NULL for NaN and the infinities.
func floatValue(f float64) value {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return value{}
	}
	return value{kind: kindFloat, bits: math.Float64bits(f)}
}

func (v value) isBoolean() bool { return v.kind == kindFalse || v.kind == kindTrue }
func (v value) isNumber() bool  { return v.kind == kindInteger || v.kind == kindFloat }

func equal(a, b value) bool {
	a, b = besideNumber(a, b)
	if a.isNumber() && b.isNumber() {
		return compareNumbers(a, b) == 0
	}
	return a.kind == b.kind && bytes.Equal(a.bytes, b.bytes)
}

// compare gives FALSE, not NULL, for two values that have no order.
func compare(op operator, a, b value) value {
	a, b = besideNumber(a, b)
	var order int
	switch {
	case a.kind == kindNull, b.kind == kindNull:
		return value{}
	case op == opEqual:
		return booleanValue(equal(a, b))
	case op == opUnequal:
		return booleanValue(!equal(a, b))
	case a.isNumber() && b.isNumber():
		order = compareNumbers(a, b)
	case a.kind == kindBytes && b.kind == kindBytes:
		order = bytes.Compare(a.bytes, b.bytes)
	default:
		return booleanValue(false)
	}
	switch op {
	case opLess:
		return booleanValue(order < 0)
	case opAtMost:
		return booleanValue(order <= 0)
	case opGreater:
		return booleanValue(order > 0)
	}
	return booleanValue(order >= 0)
}
