package sqlfilter

import "slices"

// This file finds expressions that can never be TRUE because of their types. It may miss one, but never condemns one
// that a message could match. It does not judge values, because a program may well generate an empty range, or 1 = 0.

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
		constant := n.eval(nil, &evaluation{})
		k := constant.kind
		quotedName := len(n.operands) > 0 && n.operands[0].eval(nil, &evaluation{}).kind == kindBytes // as in "region" = 'eu'
		if booleans.has(k) && !quotedName {
			return booleans
		}
		return 1<<k | 1<<constant.asNumber().kind // '7' may be read as a number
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
