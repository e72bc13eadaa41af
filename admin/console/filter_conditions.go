package console

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/wire/amqp"
)

// This file has the conditions on the fields of a JSON body, and on properties.
//
//	conditions = condition { " " [ "and " ] condition }   all must hold
//	condition  = name { "." name } [ sign value ]         without a sign, the field must exist
//	sign       = "=" | "!=" | "<" | "<=" | ">" | ">=" | "~"
//
// A name or a value with special characters is written as a JSON string. A value may have single quotes instead.

// filterBytesMax bounds a list of conditions, and with it the work for each message.
const filterBytesMax = 1 << 10

const quotedPattern = `"(?:[^"\\]|\\.)*"`

var (
	namePattern       = regexp.MustCompile(`^(?:` + quotedPattern + `|[^\s."=!<>~]+)`)
	comparisonPattern = regexp.MustCompile(`^\s*(!=|<=|>=|[=<>~])\s*(` + quotedPattern + `|'[^']*'|[^\s"=<>~][^\s"]*)`)
	numberPattern     = regexp.MustCompile(`^-?\d{1,60}(\.\d{1,60})?([eE][+-]?\d{1,3})?$`)
	andPattern        = regexp.MustCompile(`^(?i:and|&&)\s+[^\s=!<>~]`)
)

// mistakes are habits from other query languages. Each would parse as another condition, and find nothing. They apply to a
// condition whose quoted parts are replaced with "".
var mistakes = []struct {
	pattern *regexp.Regexp
	advice  string
}{
	{regexp.MustCompile(`^(?i:or|not|in|is|like|between|contains|\|\|)$`), "all conditions must hold, and each has one of the signs = != < <= > >= ~"}, // a=1 or b=2
	{regexp.MustCompile(`^[^=<>~]*:[^=<>~]*$`), "write name=value"},                                                                                    // status:paid
	{regexp.MustCompile(`^(\$\.|[^=<>~]*\[)`), "write a path like items.0.sku"},                                                                        // $.a=1, items[0]=1
	{regexp.MustCompile(`^[^=<>~]*[=<>~]+\s*[^=?/]*[,;&]([\w.-]+[!=<>~].*)?$`), "separate conditions with a space"},                                    // a=1,b=2, but not url=/x?a=1&b=2
	{regexp.MustCompile(`^[^=<>~]*([=<>~]+\s*)?[“”„‘’]|^'`), "use straight double quotes"},                                                             // a=“b”, 'a'=1
}

var quotedParts = regexp.MustCompile(quotedPattern + `|([=<>~]\s*)'[^']*'`)

type condition struct {
	path        []string
	sign, value string
	number      *big.Rat // nil unless value is a number
}

func (c condition) String() string {
	name := strings.Join(c.path, ".")
	verb := map[string]string{"=": "is", "!=": "is not", "~": "contains"}[c.sign]
	switch {
	case c.sign == "":
		return fmt.Sprintf("%q exists", name)
	case verb == "":
		verb = "is " + c.sign
	}
	return fmt.Sprintf("%q %s %q", name, verb, c.value)
}

func parseConditions(text string) (list []condition, err error) {
	if len(text) > filterBytesMax {
		return nil, fmt.Errorf("a filter has at most %d bytes", filterBytesMax)
	}
	for text = strings.TrimSpace(text); text != ""; {
		if list != nil && andPattern.MatchString(text) {
			text = strings.TrimSpace(text[len(strings.Fields(text)[0]):])
		}
		c, rest, ok := splitCondition(text)
		if !ok {
			return nil, fmt.Errorf(`%q is not a condition; write it like status=paid total>100 customer.name~"van der"`, text)
		}
		if err := findMistake(text[:len(text)-len(rest)]); err != nil {
			return nil, err
		}
		list = append(list, c)
		text = strings.TrimSpace(rest)
	}
	return list, nil
}

func findMistake(written string) error {
	bare := quotedParts.ReplaceAllString(written, `$1""`)
	for _, m := range mistakes {
		if m.pattern.MatchString(bare) {
			return fmt.Errorf("%q is not a condition; %s, or quote a name or value that has these characters", written, m.advice)
		}
	}
	return nil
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
	if len(word) > 1 && word[0] == '\'' && word[len(word)-1] == '\'' {
		return word[1 : len(word)-1], true
	}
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
		for name, field := range value {
			if rest, ok := cutName(path, name); ok && c.holds(field, rest) {
				return true
			}
		}
		return false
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

// cutName returns what is left of a path below a field. A field's name may have dots itself, as trace.id often does, and then
// stands for several names of the path.
func cutName(path []string, field string) (rest []string, ok bool) {
	for i, name := range path {
		if field == name {
			return path[i+1:], true
		}
		if field, ok = strings.CutPrefix(field, name); ok {
			field, ok = strings.CutPrefix(field, ".")
		}
		if !ok {
			break
		}
	}
	return nil, false
}
