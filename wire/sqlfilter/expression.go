package sqlfilter

// An Expression is a compiled filter. It never changes, so goroutines may share it.
type Expression struct {
	root   *node
	fields projection
}

const (
	// fieldsMax holds because an operator stands between any two fields.
	fieldsMax = (TokensMax + 1) / 2
	// fewFields is enough for most expressions, which then need not clear a row of fieldsMax.
	fewFields = 6
)

// MatchUntil reports whether the expression is TRUE for an encoded message. nowMillis is the value of UTC(). Fields
// that can't be read are NULL. A long pattern takes seconds on a property of many megabytes, so a caller may pass stop.
// If stop returns true meanwhile, finished is false, and the message must not count as skipped.
func (e *Expression) MatchUntil(stop func() bool, message []byte, nowMillis int64) (matches, finished bool) {
	row := make([]value, fewFields)
	if len(e.fields.columns) > fewFields {
		row = make([]value, fieldsMax) // a constant size keeps it on the stack
	}
	e.fields.read(message, row)
	run := evaluation{nowMillis: nowMillis, stop: stop}
	result := e.root.eval(row, &run)
	return result.kind == kindTrue && !run.stopped, !run.stopped
}

// evaluation is the state of one match.
type evaluation struct {
	nowMillis int64
	stop      func() bool
	stopped   bool
}

func (e *evaluation) shouldStop() bool {
	if e.stop != nil && e.stop() {
		e.stopped = true
	}
	return e.stopped
}

type operator uint8

const (
	opConstant operator = iota
	opField
	opNow
	opNot
	opAnd
	opOr
	opIsNull
	opIn
	opLike
	opEqual
	opUnequal
	opLess
	opAtMost
	opGreater
	opAtLeast
	opAdd
	opSubtract
	opMultiply
	opDivide
	opRemainder
)

// A node is a part of the syntax tree. It is no interface, because the row would then escape to the heap.
type node struct {
	operator operator
	operands []*node
	constant value    // of opConstant
	column   int      // of opField
	pattern  *pattern // of opLike
}

func (n *node) eval(row []value, run *evaluation) value {
	switch n.operator {
	case opConstant:
		return n.constant
	case opField:
		return row[n.column]
	case opNow:
		return signedValue(run.nowMillis)
	}
	left := n.operands[0].eval(row, run)
	switch n.operator {
	case opNot:
		return not(left)
	case opAnd:
		return n.connect(left, kindFalse, row, run)
	case opOr:
		return n.connect(left, kindTrue, row, run)
	case opIsNull:
		return booleanValue(left.kind == kindNull)
	case opIn:
		return n.contains(left, row, run)
	case opLike:
		return n.pattern.match(left, run)
	case opAdd, opSubtract, opMultiply, opDivide, opRemainder:
		return calculate(n.operator, left, n.operands[1].eval(row, run))
	}
	return compare(n.operator, left, n.operands[1].eval(row, run))
}

func not(v value) value {
	if !v.isBoolean() {
		return value{}
	}
	return booleanValue(v.kind == kindFalse)
}

// connect is AND or OR in three-valued logic. One decisive operand gives the result, even beside NULL.
func (n *node) connect(left value, decisive kind, row []value, run *evaluation) value {
	if left.kind == decisive {
		return left
	}
	right := n.operands[1].eval(row, run)
	if bothKnown := left.isBoolean() && right.isBoolean(); bothKnown || right.kind == decisive {
		return right
	}
	return value{}
}

// contains is IN. As on RabbitMQ, and unlike in SQL, a NULL in the list does not make the result NULL.
func (n *node) contains(subject value, row []value, run *evaluation) value {
	if subject.kind == kindNull {
		return value{}
	}
	for _, item := range n.operands[1:] {
		if equal(subject, item.eval(row, run)) {
			return booleanValue(true)
		}
	}
	return booleanValue(false)
}
