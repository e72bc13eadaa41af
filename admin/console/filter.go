package console

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/big"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/wire/amqp"
)

// This file selects messages by their text, by fields of a JSON body and by properties.
//
//	conditions = condition { " " condition }         all must hold
//	condition  = name { "." name } [ sign value ]    without a sign, the field must exist
//	sign       = "=" | "!=" | "<" | "<=" | ">" | ">=" | "~"
//
// A name or a value with special characters is written as a JSON string.

// filterBytesMax bounds a list of conditions, and with it the work for each message.
const filterBytesMax = 1 << 10

const quotedPattern = `"(?:[^"\\]|\\.)*"`

var (
	namePattern       = regexp.MustCompile(`^(?:` + quotedPattern + `|[^\s."=!<>~]+)`)
	comparisonPattern = regexp.MustCompile(`^\s*(!=|<=|>=|[=<>~])\s*(` + quotedPattern + `|[^\s"=<>~][^\s"]*)`)
	numberPattern     = regexp.MustCompile(`^-?\d{1,60}(\.\d{1,60})?([eE][+-]?\d{1,3})?$`)
)

// A Filter selects messages, for the console and for millrace consume. The zero value selects all.
type Filter struct {
	text               []byte // that the body must contain
	fields, properties []condition
}

// NewFilter takes a text that the body must contain, and the conditions for its fields and for the properties.
func NewFilter(text, fields, properties string) (Filter, error) {
	onFields, fieldsErr := parseConditions(fields)
	onProperties, err := parseConditions(properties)
	return Filter{[]byte(text), onFields, onProperties}, cmp.Or(fieldsErr, err)
}

type condition struct {
	path        []string
	sign, value string
	number      *big.Rat // nil unless value is a number
}

func parseConditions(text string) (list []condition, err error) {
	if len(text) > filterBytesMax {
		return nil, fmt.Errorf("a filter has at most %d bytes", filterBytesMax)
	}
	for text = strings.TrimSpace(text); text != ""; {
		c, rest, ok := splitCondition(text)
		if !ok {
			return nil, fmt.Errorf(`%q is not a condition; write it like status=paid, total>100 or customer.name~"van der"`, text)
		}
		list = append(list, c)
		text = strings.TrimSpace(rest)
	}
	return list, nil
}

func splitCondition(text string) (c condition, rest string, ok bool) {
	for more := true; more; {
		word := namePattern.FindString(text)
		name, ok := unquote(word)
		if !ok {
			return c, "", false
		}
		c.path = append(c.path, name)
		text, more = strings.CutPrefix(text[len(word):], ".")
	}
	if found := comparisonPattern.FindStringSubmatch(text); found != nil {
		if c.value, ok = unquote(found[2]); !ok {
			return c, "", false
		}
		c.sign = found[1]
		c.number = numberOf(c.value)
		text = text[len(found[0]):]
	}
	return c, text, text == "" || text[0] == ' '
}

func unquote(word string) (text string, ok bool) {
	if !strings.HasPrefix(word, `"`) {
		return word, word != ""
	}
	err := json.Unmarshal([]byte(word), &text)
	return text, err == nil
}

// numberOf reads a number exactly, because a float would confuse long IDs. It returns nil for other text.
func numberOf(text string) *big.Rat {
	if !numberPattern.MatchString(text) {
		return nil
	}
	number, _ := new(big.Rat).SetString(text)
	return number
}

// Matches reports whether a stored message passes the filter.
func (f *Filter) Matches(raw []byte) bool {
	body, ok := amqp.Body(raw)
	if !ok {
		body = raw
	}
	if !bytes.Contains(body, f.text) {
		return false
	}
	if len(f.fields) > 0 && !f.fieldsHold(body, ok) {
		return false
	}
	return len(f.properties) == 0 || allHold(f.properties, propertyGroups(raw)...)
}

// fieldsHold takes a plain body, or else the whole message.
func (f *Filter) fieldsHold(body []byte, plain bool) bool {
	if !plain {
		if value := amqp.Decode(body).Value; value != nil {
			return allHold(f.fields, value)
		}
	}
	text := firstJSON(body)
	return text != nil && !slices.ContainsFunc(f.fields, func(c condition) bool {
		cursor := jsonCursor{rest: text}
		return !cursor.holds(&c, c.path)
	})
}

// propertyGroups names the standard properties as the console shows them. amqp.ValuesMax bounds the result.
func propertyGroups(raw []byte) []any {
	m := amqp.Decode(raw)
	standard := map[string]any{}
	for field, value := range reflect.ValueOf(m.Properties).Fields() {
		if !value.IsNil() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			standard[name] = value.Interface()
		}
	}
	return []any{standard, m.ApplicationProperties, m.Annotations}
}

// allHold reports whether each condition holds in one of the values.
func allHold(conditions []condition, values ...any) bool {
	for _, c := range conditions {
		if !slices.ContainsFunc(values, func(value any) bool { return c.holds(value, c.path) }) {
			return false
		}
	}
	return true
}

// holds follows a path into a value. In a list, a number selects one item, and otherwise any item will do.
func (c *condition) holds(value any, path []string) bool {
	if len(path) == 0 && c.sign == "" {
		return true
	}
	switch value := value.(type) {
	case []any:
		if i := listIndex(path); i >= 0 && i < len(value) {
			return c.holds(value[i], path[1:])
		}
		return slices.ContainsFunc(value, func(item any) bool { return c.holds(item, path) })
	case map[string]any:
		if len(path) == 0 {
			return false
		}
		field, ok := value[path[0]]
		return ok && c.holds(field, path[1:])
	case amqp.Bytes:
		return slices.Equal(path, []string{"base64"}) && c.holds(base64.StdEncoding.EncodeToString(value.Base64), nil)
	case string:
		return len(path) == 0 && c.compare(value, true)
	}
	return len(path) == 0 && c.compare(string(indented(value)), false)
}

// listIndex returns the number with which a path begins, or a negative one.
func listIndex(path []string) int {
	if len(path) > 0 && strings.Trim(path[0], "0123456789") == "" { // an error of Atoi allocates
		if i, err := strconv.Atoi(path[0]); err == nil {
			return i
		}
	}
	return -1
}

// compare takes a text, or the JSON of a number, a boolean or null.
func (c *condition) compare(text string, isText bool) bool {
	order := strings.Compare(text, c.value)
	// The text "007" differs from 7, but it is less than 10.
	if c.number != nil && c.sign != "~" {
		ranks := c.sign != "=" && c.sign != "!="
		switch number := numberOf(text); {
		case number == nil && ranks:
			return false
		case number != nil && (ranks || !isText):
			order = number.Cmp(c.number)
		}
	}
	switch c.sign {
	case "~":
		return strings.Contains(text, c.value)
	case "!=":
		return order != 0
	}
	return strings.Contains(c.sign, [...]string{"<", "=", ">"}[order+1])
}
