package sqlfilter

import (
	"cmp"
	"math"
	"math/bits"
)

// float returns a number, rounded if it is a large integer.
func (v value) float() float64 {
	switch {
	case v.kind == kindFloat:
		return math.Float64frombits(v.bits)
	case v.negative:
		return -float64(v.bits)
	}
	return float64(v.bits)
}

// compareNumbers is exact. Rounding never reverses an order, but it can make two long ids equal.
func compareNumbers(a, b value) int {
	rounded := a.float()
	if order := cmp.Compare(rounded, b.float()); order != 0 || math.Abs(rounded) < 1<<53 {
		return order
	}
	if rounded < 0 {
		a, b = b, a
	}
	aHigh, aLow := a.magnitude()
	bHigh, bLow := b.magnitude()
	return cmp.Or(cmp.Compare(aHigh, bHigh), cmp.Compare(aLow, bLow))
}

// magnitude returns the absolute value of a whole number in two words, but at most 2^64.
func (v value) magnitude() (high, low uint64) {
	if v.kind == kindInteger {
		return 0, v.bits
	}
	if f := math.Abs(v.float()); f < 1<<64 {
		return 0, uint64(f)
	}
	return 1, 0
}

func calculate(op operator, a, b value) value {
	a = a.asNumber()
	b = b.asNumber()
	if !a.isNumber() || !b.isNumber() {
		return value{}
	}
	if a.kind == kindInteger && b.kind == kindInteger {
		if result, ok := calculateIntegers(op, a, b); ok {
			return result
		}
	}
	switch op {
	case opAdd:
		return floatValue(a.float() + b.float())
	case opSubtract:
		return floatValue(a.float() - b.float())
	case opMultiply:
		return floatValue(a.float() * b.float())
	case opDivide:
		return floatValue(a.float() / b.float())
	}
	return value{} // floats have no remainder
}

// calculateIntegers fails for a division, and for a result that overflows.
func calculateIntegers(op operator, a, b value) (result value, ok bool) {
	switch {
	case op == opAdd:
		return addIntegers(a, b)
	case op == opSubtract:
		return addIntegers(a, integerValue(b.bits, !b.negative))
	case op == opMultiply:
		high, low := bits.Mul64(a.bits, b.bits)
		return integerValue(low, a.negative != b.negative), high == 0
	case op == opRemainder && b.bits != 0:
		return integerValue(a.bits%b.bits, a.negative), true
	}
	return value{}, false
}

func addIntegers(a, b value) (result value, ok bool) {
	if a.bits < b.bits {
		a, b = b, a
	}
	if a.negative != b.negative {
		return integerValue(a.bits-b.bits, a.negative), true
	}
	sum, carry := bits.Add64(a.bits, b.bits, 0)
	return integerValue(sum, a.negative), carry == 0
}
