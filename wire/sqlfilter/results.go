package sqlfilter

import "slices"

// This file finds expressions that can never be TRUE, by their types, their constants, and conditions
// on one field that exclude each other. It may miss one, but never condemns one that a message could match.

// kinds is a set of kinds.
type kinds uint8

const (
	null     kinds = 1 << kindNull
	booleans kinds = 1<<kindFalse | 1<<kindTrue
	numbers  kinds = 1<<kindInteger | 1<<kindFloat
	anything       = null | booleans | numbers | 1<<kindBytes
)

func (s kinds) has(k kind) bool { return s&(1<<k) != 0 }

// examples has enough values of each kind to produce every kind of result of a comparison or a logical operator.
var examples = []value{
	{}, booleanValue(false), booleanValue(true), signedValue(0), signedValue(1), floatValue(0), floatValue(1), bytesValue(nil), bytesValue([]byte("a")),
}

// results returns at least the kinds that a node can evaluate to.
func (n *node) results() kinds {
	switch {
	case n.isConstant():
		return 1 << n.eval(nil, &evaluation{}).kind
	case n.operator == opField:
		return anything
	case n.operator == opNow:
		return numbers
	}
	left := n.operands[0].results()
	right := null
	for _, operand := range n.operands[1:] {
		right |= operand.results()
	}
	switch n.operator {
	case opLike:
		if !left.has(kindBytes) {
			return null
		}
		return null | booleans
	case opAdd, opSubtract, opMultiply, opDivide, opRemainder:
		if left&numbers == 0 || right&numbers == 0 {
			return null
		}
		return null | numbers
	case opAnd:
		if exclude(n.operands[0], n.operands[1]) {
			return null | 1<<kindFalse
		}
	}
	return tryExamples(n.operator, left, right)
}

func (n *node) isConstant() bool {
	varies := func(operand *node) bool { return !operand.isConstant() }
	return n.operator != opField && n.operator != opNow && !slices.ContainsFunc(n.operands, varies)
}

// tryExamples returns the kinds that an operator gives for operands of some kinds.
func tryExamples(op operator, left, right kinds) (found kinds) {
	trial := apply(op, &node{operator: opField, column: 0}, &node{operator: opField, column: 1})
	for _, a := range examples {
		for _, b := range examples {
			if left.has(a.kind) && right.has(b.kind) {
				found |= 1 << trial.eval([]value{a, b}, &evaluation{}).kind
			}
		}
	}
	return found
}

// exclude reports whether two conditions can't both be TRUE, such as x = 1 and x = 2.
func exclude(a, b *node) bool {
	switch {
	case a.operator == opAnd:
		return exclude(b, a.operands[0]) || exclude(b, a.operands[1])
	case b.operator == opAnd:
		return exclude(b, a)
	case !a.comparesField() || !b.comparesField() || a.operands[0].column != b.operands[0].column:
		return false
	}
	return a.rulesOut(b) || b.rulesOut(a)
}

// comparesField reports whether a node compares a field with a constant.
func (n *node) comparesField() bool {
	return n.operator >= opEqual && n.operator <= opAtLeast && n.operands[0].operator == opField && n.operands[1].isConstant()
}

// rulesOut takes two comparisons of one field. It reports whether n's constant fails the other one, and
// so does every value that n allows.
func (n *node) rulesOut(other *node) bool {
	opposed := n.direction()*other.direction() < 0
	result := compare(other.operator, n.operands[1].eval(nil, &evaluation{}), other.operands[1].eval(nil, &evaluation{}))
	decides := n.operator == opEqual || opposed
	return decides && result.kind != kindTrue
}

// direction is 1 for a lower bound, -1 for an upper bound, and otherwise 0.
func (n *node) direction() int {
	switch n.operator {
	case opGreater, opAtLeast:
		return 1
	case opLess, opAtMost:
		return -1
	}
	return 0
}
