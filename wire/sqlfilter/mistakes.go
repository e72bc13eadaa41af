package sqlfilter

import "slices"

// Misreads reports whether a message shows one of the two usual mistakes in an expression. It compares values of
// different types, or a field with another one that is missing, as when a string lacks its quotes.
func (e *Expression) Misreads(message []byte) bool {
	row := make([]value, fieldsMax)
	e.fields.read(message, row)
	return e.root.misreads(row)
}

func (n *node) misreads(row []value) bool {
	switch n.operator {
	case opNot, opAnd, opOr:
		return slices.ContainsFunc(n.operands, func(o *node) bool { return o.misreads(row) })
	case opEqual, opUnequal, opLess, opAtMost, opGreater, opAtLeast, opIn:
		left := n.operands[0]
		right := n.operands[1]
		if len(left.operands)+len(right.operands) > 0 {
			return false
		}
		var run evaluation
		a := left.eval(row, &run)
		b := right.eval(row, &run)
		if a.kind == kindNull || b.kind == kindNull {
			return a.kind != b.kind && left.operator == opField && right.operator == opField
		}
		return a.isNumber() != b.isNumber() || a.isBoolean() != b.isBoolean()
	}
	return false
}
