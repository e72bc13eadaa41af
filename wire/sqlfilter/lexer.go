package sqlfilter

import (
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

type tokenKind uint8

const (
	tokenEnd    tokenKind = iota
	tokenSymbol           // an operator, a keyword or punctuation
	tokenString
	tokenConstant // of any other type
	tokenField
)

type token struct {
	kind     tokenKind
	source   string // as it was written
	position int    // of its first character, from 1
	constant value
	field    field
}

var (
	keywords = []string{"AND", "OR", "NOT", "LIKE", "ESCAPE", "IN", "IS", "NULL", "TRUE", "FALSE", "UTC"}
	// reserved are the words of AMQP's filter specification that RabbitMQ does not implement.
	reserved = []string{"DATE", "EXISTS", "INF", "LEFT", "LOWER", "NAN", "RIGHT", "SUBSTRING", "UPPER"}
)

// tokenRules are tried in order.
var tokenRules = []struct {
	shape *regexp.Regexp
	read  func(source string) (token, error)
}{
	{regexp.MustCompile(`^(<>|[<>!]=|[-+*/%=<>(),])`), readSymbol},
	{regexp.MustCompile(`^(('[^']*')+|("[^"]*")+)`), readString},
	{regexp.MustCompile(`^0x([\dA-F]{2})+`), readBinary},
	{regexp.MustCompile(`^\d+\.\d+(E[-+]?\d+)?`), readFloat},
	{regexp.MustCompile(`^\d+`), readInteger},
	{regexp.MustCompile(`^[A-Za-z][-A-Za-z_]*\.[A-Za-z]\w*`), readQualifiedName},
	{regexp.MustCompile(`^[A-Za-z]\w*`), readWord},
	{regexp.MustCompile(`^\[(\[\[|]]|[^][[:cntrl:]])*]`), readBracketedName},
}

// tokenize returns the tokens of an expression, and then one of the kind tokenEnd.
func tokenize(text string) (tokens []token, err error) {
	for rest := text; ; {
		rest = strings.TrimLeft(rest, " \t\n\f\r")
		position := 1 + utf8.RuneCountInString(text[:len(text)-len(rest)])
		if rest == "" {
			return append(tokens, token{position: position}), nil
		}
		if len(tokens) == TokensMax {
			return nil, fmt.Errorf("%w: it has more than %d tokens", ErrInvalid, TokensMax)
		}
		t, err := firstToken(rest)
		if err != nil {
			return nil, invalidAt(position, err)
		}
		t.position = position
		tokens = append(tokens, t)
		rest = rest[len(t.source):]
	}
}

func invalidAt(position int, reason error) error {
	return fmt.Errorf("%w: at character %d: %w", ErrInvalid, position, reason)
}

func firstToken(text string) (token, error) {
	for _, rule := range tokenRules {
		if source := rule.shape.FindString(text); source != "" {
			t, err := rule.read(source)
			t.source = source
			return t, err
		}
	}
	if strings.ContainsAny(text[:1], `'"[`) {
		return token{}, fmt.Errorf("%c is not closed", text[0])
	}
	return token{}, fmt.Errorf("unexpected %.1q", text)
}

func readSymbol(string) (token, error) { return token{kind: tokenSymbol}, nil }

func readString(source string) (token, error) {
	quote := source[:1]
	text := strings.ReplaceAll(source[1:len(source)-1], quote+quote, quote)
	return token{kind: tokenString, constant: bytesValue([]byte(text))}, nil
}

func readBinary(source string) (token, error) {
	b, err := hex.DecodeString(source[len("0x"):])
	return token{kind: tokenConstant, constant: bytesValue(b)}, err
}

var errRange = errors.New("the number is too large")

func readFloat(source string) (token, error) {
	f, err := strconv.ParseFloat(source, 64)
	if err != nil {
		return token{}, errRange
	}
	return token{kind: tokenConstant, constant: floatValue(f)}, nil
}

func readInteger(source string) (token, error) {
	n, err := strconv.ParseUint(source, 10, 64)
	if err != nil {
		return token{}, errRange
	}
	return token{kind: tokenConstant, constant: integerValue(n, false)}, nil
}

func readQualifiedName(source string) (token, error) {
	section, name, _ := strings.Cut(source, ".")
	f, ok := qualifiedField(section, name)
	if !ok {
		return token{}, fmt.Errorf("unknown field %.40q; put an application property of this name in [brackets]", source)
	}
	return token{kind: tokenField, field: f}, nil
}

func readWord(source string) (token, error) {
	switch upper := strings.ToUpper(source); {
	case source == "TRUE", source == "FALSE":
		return token{kind: tokenConstant, constant: booleanValue(source == "TRUE")}, nil
	case slices.Contains(keywords, source):
		return token{kind: tokenSymbol}, nil
	case slices.Contains(keywords, upper):
		return token{}, fmt.Errorf("write %s for the keyword, or [%s] for a property", upper, source)
	case slices.Contains(reserved, upper):
		return token{}, fmt.Errorf("%s is not supported; write [%s] for a property", upper, source)
	}
	return token{kind: tokenField, field: applicationField(source)}, nil
}

func readBracketedName(source string) (token, error) {
	name := strings.NewReplacer("[[", "[", "]]", "]").Replace(source[1 : len(source)-1])
	return token{kind: tokenField, field: applicationField(name)}, nil
}
