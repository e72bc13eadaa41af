package console

import (
	"bytes"
	"encoding/json"
	"slices"
	"unicode/utf8"
)

// This file follows a condition's path through the text of a JSON body, in one pass. A decoded tree
// would take about 50 times the body's size.

// firstJSON returns the JSON value with which a body begins, or nil. Package json bounds its depth.
func firstJSON(body []byte) []byte {
	cursor := jsonCursor{rest: bytes.TrimPrefix(body, []byte("\ufeff"))}
	if value := cursor.skip(); json.Valid(value) {
		return value
	}
	return nil
}

// A jsonCursor reads JSON. Only peek and skip take text that is not valid.
type jsonCursor struct{ rest []byte }

// holds reads one value, and does for it what condition.holds does for a decoded one.
func (j *jsonCursor) holds(c *condition, path []string) bool {
	arrived := len(path) == 0
	switch first := j.peek(); {
	case arrived && c.sign == "":
		j.skip()
		return true
	case first == '[':
		return j.holdsInList(c, path)
	case first == '{' && !arrived:
		return j.holdsInObject(c, path)
	case first == '{', !arrived:
		j.skip()
		return false
	case first == '"':
		return c.compare(string(jsonText(j.skip())), true)
	}
	return c.compare(string(j.skip()), false)
}

func (j *jsonCursor) holdsInList(c *condition, path []string) (holds bool) {
	selected := listIndex(path)
	decided := false
	j.accept('[')
	for i := 0; !j.accept(']'); i++ {
		switch {
		case i == selected: // it overrules the items before it
			holds = j.holds(c, path[1:])
			decided = true
		case holds, decided:
			j.skip()
		default:
			holds = j.holds(c, path)
		}
	}
	return holds
}

// holdsInObject takes the last field of a name that occurs twice.
func (j *jsonCursor) holdsInObject(c *condition, path []string) bool {
	holds := make([]bool, len(path)) // one result for each name that can match, such as a and a.b
	j.accept('{')
	for !j.accept('}') {
		if rest, ok := cutName(path, string(jsonText(j.skip()))); ok {
			holds[len(rest)] = j.holds(c, rest)
		} else {
			j.skip()
		}
	}
	return slices.Contains(holds, true)
}

// peek passes separators, and returns the next byte, or 0 at the end.
func (j *jsonCursor) peek() byte {
	for ; len(j.rest) > 0; j.rest = j.rest[1:] {
		if !jsonSeparators[j.rest[0]] {
			return j.rest[0]
		}
	}
	return 0
}

var jsonSeparators = [256]bool{' ': true, '\t': true, '\r': true, '\n': true, ',': true, ':': true}

func (j *jsonCursor) accept(bracket byte) bool {
	found := j.peek() == bracket
	if found {
		j.rest = j.rest[1:]
	}
	return found
}

// skip reads one value, and returns its text.
func (j *jsonCursor) skip() []byte {
	j.peek()
	value := j.rest[:jsonLength(j.rest)]
	j.rest = j.rest[len(value):]
	return value
}

// jsonLength returns the length of the value with which text begins.
func jsonLength(text []byte) int {
	depth := 0
	quoted := false
	for i := 0; i < len(text); i++ {
		switch b := text[i]; {
		case b == '\\':
			i++
		case b == '"':
			quoted = !quoted
		case quoted:
		case b == '[', b == '{':
			depth++
		case b == ']', b == '}':
			if depth <= 1 { // at depth 0, the bracket closes what holds the value
				return i + depth
			}
			depth--
		case depth == 0 && jsonSeparators[b]:
			return i
		}
	}
	return len(text)
}

// jsonText unquotes a string. One that is not UTF-8 stays as it is, because a repair would triple its size.
func jsonText(quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') < 0 || !utf8.Valid(quoted) {
		return quoted[1 : len(quoted)-1]
	}
	var text string
	_ = json.Unmarshal(quoted, &text) // firstJSON has checked it
	return []byte(text)
}

// unescaped returns valid JSON with its strings decoded in place.
func unescaped(text []byte) []byte {
	plain := make([]byte, 0, len(text))
	for {
		at := bytes.IndexByte(text, '"')
		if at < 0 {
			return append(plain, text...)
		}
		end := at + jsonLength(text[at:])
		plain = append(append(append(plain, text[:at+1]...), jsonText(text[at:end])...), '"')
		text = text[end:]
	}
}
