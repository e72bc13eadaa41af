package sqlfilter

import "slices"

// A Review looks for the two usual mistakes in an expression. One is to compare a field with a value of another type.
// The other is a string without quotes, which names a field that no message has. A field that the expression tests for NULL
// is meant to be absent at times. The zero value has seen no message.
type Review struct {
	misread, fitted, present, optional [fieldsMax]bool // by column
}

// Add takes one more message into account, and reports whether a field has been misread in all comparisons so far.
func (r *Review) Add(e *Expression, message []byte) (mistaken bool) {
	row := make([]value, fieldsMax)
	e.fields.read(message, row)
	r.findOptional(e.root)
	r.visit(e.root, row)
	for column := range len(e.fields.columns) {
		r.present[column] = r.present[column] || r.optional[column] || row[column].kind != kindNull
	}
	for column, misread := range r.misread {
		if misread && !r.fitted[column] {
			return true
		}
	}
	return false
}

// LacksField reports whether the expression needs a field that no message has had.
func (r *Review) LacksField(e *Expression) bool {
	return slices.Contains(r.present[:len(e.fields.columns)], false)
}

func (r *Review) findOptional(n *node) {
	if n.operator == opIsNull && n.operands[0].operator == opField {
		r.optional[n.operands[0].column] = true
	}
	for _, operand := range n.operands {
		r.findOptional(operand)
	}
}

func (r *Review) visit(n *node, row []value) {
	for _, operand := range n.operands {
		r.visit(operand, row)
	}
	switch n.operator {
	case opEqual, opUnequal, opLess, opAtMost, opGreater, opAtLeast, opIn:
		for _, other := range n.operands[1:] {
			r.compare(n.operands[0], other, row)
			r.compare(other, n.operands[0], row)
		}
	case opAdd, opSubtract, opMultiply, opDivide, opRemainder:
		for _, operand := range n.operands {
			r.expect(operand, signedValue(0), row)
		}
	case opLike:
		r.expect(n.operands[0], bytesValue(nil), row)
	}
}

// compare judges one side of a comparison.
func (r *Review) compare(side, other *node, row []value) {
	if len(other.operands) > 0 {
		return
	}
	against := other.eval(row, new(evaluation))
	r.expect(side, against, row)
	for side.operator == opSubtract { // a word with a hyphen
		side = side.operands[0]
	}
	if other.operator == opField && against.kind == kindBytes && side.operator == opField && row[side.column].kind == kindNull && !r.optional[side.column] {
		r.misread[side.column] = true
	}
}

// expect notes whether a field has the type of an example.
func (r *Review) expect(n *node, example value, row []value) {
	if n.operator != opField || row[n.column].kind == kindNull || example.kind == kindNull {
		return
	}
	if v, example := besideNumber(row[n.column], example); v.isNumber() == example.isNumber() && v.isBoolean() == example.isBoolean() {
		r.fitted[n.column] = true
	} else {
		r.misread[n.column] = true
	}
}
