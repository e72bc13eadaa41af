package sqlfilter

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// IsExpression reports whether a filter value begins with Prefix, apart from case and spaces.
func IsExpression(filterValue string) bool {
	head, _, found := strings.Cut(filterValue, ":")
	rest := strings.TrimSuffix(Prefix, ":")
	for word := range strings.FieldsSeq(head) {
		if len(word) > len(rest) || !strings.EqualFold(word, rest[:len(word)]) {
			return false
		}
		rest = rest[len(word):]
	}
	return found && rest == ""
}

// ParseValue compiles a filter value, which must begin with exactly Prefix.
func ParseValue(filterValue string) (*Expression, error) {
	text, ok := strings.CutPrefix(filterValue, Prefix)
	if !ok {
		return nil, fmt.Errorf("%w: write its prefix as %q, in lower case and without spaces", ErrInvalid, Prefix)
	}
	return Parse(text)
}

// Parse compiles an expression, which is given without Prefix. It refuses one whose types let it match
// no message. Its errors are written for users.
func Parse(text string) (*Expression, error) {
	e, err := compile(text)
	if err == nil && !e.root.results().has(kindTrue) {
		return nil, fmt.Errorf("%w: it can never be true; check its types, and write a name with a hyphen as [order-id]", ErrInvalid)
	}
	return e, err
}

func compile(text string) (*Expression, error) {
	if !utf8.ValidString(text) {
		return nil, fmt.Errorf("%w: it is not UTF-8", ErrInvalid)
	}
	if utf8.RuneCountInString(text) > CharactersMax {
		return nil, fmt.Errorf("%w: it has more than %d characters", ErrInvalid, CharactersMax)
	}
	tokens, err := tokenize(text)
	if err != nil {
		return nil, err
	}
	p := parser{tokens: tokens}
	root := p.or()
	if p.tokens[0].kind != tokenEnd {
		p.expected("AND, OR or the end")
	}
	if p.err != nil {
		return nil, p.err
	}
	return &Expression{root: root, fields: p.fields}, nil
}

// A parser has one method for each rule of the grammar. At the first error it skips to the end,
// so the rules return without checking for one.
type parser struct {
	tokens []token // the unread ones; never empty, because the end stays
	fields projection
	err    error
}

var binaryOperators = map[string]operator{
	"OR": opOr, "AND": opAnd,
	"=": opEqual, "<>": opUnequal, "!=": opUnequal, "<": opLess, "<=": opAtMost, ">": opGreater, ">=": opAtLeast,
	"+": opAdd, "-": opSubtract, "*": opMultiply, "/": opDivide, "%": opRemainder,
}

func (p *parser) or() *node      { return p.chain(p.and, "OR") }
func (p *parser) and() *node     { return p.chain(p.not, "AND") }
func (p *parser) sum() *node     { return p.chain(p.product, "+", "-") }
func (p *parser) product() *node { return p.chain(p.signed, "*", "/", "%") }

// chain reads operands with left-associative operators between them.
func (p *parser) chain(operand func() *node, symbols ...string) *node {
	n := operand()
	for p.at(symbols...) {
		n = apply(binaryOperators[p.take().source], n, operand())
	}
	return n
}

func (p *parser) not() *node {
	if p.accept("NOT") {
		return apply(opNot, p.not())
	}
	return p.predicate()
}

func (p *parser) predicate() *node {
	startsWithField := p.tokens[0].kind == tokenField
	n := p.sum()
	if p.at("=", "<>", "!=", "<", "<=", ">", ">=") {
		return apply(binaryOperators[p.take().source], n, p.sum())
	}
	testsNull := startsWithField && n.operator == opField && p.accept("IS")
	negated := p.accept("NOT")
	switch {
	case testsNull:
		p.require("NULL")
		n = apply(opIsNull, n)
	case p.accept("IN"):
		n = p.in(n)
	case p.accept("LIKE"):
		n = p.like(n)
	case negated:
		p.expected("IN or LIKE")
	}
	if negated {
		return apply(opNot, n)
	}
	return n
}

func (p *parser) in(subject *node) *node {
	p.require("(")
	n := apply(opIn, subject, p.sum())
	for p.accept(",") {
		n.operands = append(n.operands, p.sum())
	}
	p.require(")")
	return n
}

func (p *parser) like(subject *node) *node {
	text := p.takeString()
	escape := noEscape
	if p.accept("ESCAPE") {
		t := p.takeString()
		if utf8.RuneCount(t.constant.bytes) != 1 {
			p.fail(t, errors.New("ESCAPE takes one character"))
		}
		escape, _ = utf8.DecodeRune(t.constant.bytes)
	}
	pattern, err := compilePattern(string(text.constant.bytes), escape)
	if err != nil {
		p.fail(text, err)
	}
	return &node{operator: opLike, operands: []*node{subject}, pattern: pattern}
}

// signed reads -x as 0 - x, and +x as 0 + x.
func (p *parser) signed() *node {
	if p.at("+", "-") {
		zero := &node{operator: opConstant, constant: signedValue(0)}
		return apply(binaryOperators[p.take().source], zero, p.operand())
	}
	return p.operand()
}

func (p *parser) operand() *node {
	switch kind := p.tokens[0].kind; {
	case kind == tokenString, kind == tokenConstant:
		return &node{operator: opConstant, constant: p.take().constant}
	case kind == tokenField:
		return &node{operator: opField, column: p.fields.add(p.take().field)}
	case p.accept("UTC"):
		p.require("(")
		p.require(")")
		return apply(opNow)
	case p.accept("("):
		n := p.or()
		p.require(")")
		return n
	}
	p.expected("a field or a constant")
	return &node{}
}

func apply(op operator, operands ...*node) *node { return &node{operator: op, operands: operands} }

func (p *parser) at(symbols ...string) bool { return slices.Contains(symbols, p.tokens[0].source) }

func (p *parser) take() token {
	t := p.tokens[0]
	if t.kind != tokenEnd {
		p.tokens = p.tokens[1:]
	}
	return t
}

func (p *parser) takeString() token {
	if p.tokens[0].kind != tokenString {
		p.expected("a string")
	}
	return p.take()
}

func (p *parser) accept(symbol string) bool {
	found := p.at(symbol)
	if found {
		p.take()
	}
	return found
}

func (p *parser) require(symbol string) {
	if !p.accept(symbol) {
		p.expected(symbol)
	}
}

func (p *parser) expected(what string) {
	found := "the end"
	if p.tokens[0].kind != tokenEnd {
		found = fmt.Sprintf("%.40q", p.tokens[0].source)
	}
	p.fail(p.tokens[0], fmt.Errorf("expected %s, found %s", what, found))
}

func (p *parser) fail(at token, reason error) {
	if p.err == nil {
		p.err = invalidAt(at.position, reason)
	}
	p.tokens = p.tokens[len(p.tokens)-1:]
}
