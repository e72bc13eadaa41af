package console

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/wire/amqp"
)

// A Search is what a person asks of messages. Its zero value selects all.
type Search struct {
	Text string // that the body contains
	Raw  bool   // the body is the whole message
	// Key is the whole key: as text, or as 0x and its bytes in hexadecimal.
	Key string
	// Fields and Properties are conditions; see filter_conditions.go.
	Fields, Properties string
	// RecordFromMS and RecordUntilMS bound the record's own time, unless they are 0. The latter is exclusive.
	RecordFromMS, RecordUntilMS int64
	// UsesAppendTime means that the time of storing counts as each record's own.
	UsesAppendTime bool
}

// A Filter selects messages, for the console and for millrace consume. The zero value selects all.
type Filter struct {
	search             Search
	text, binaryKey    []byte
	fields, properties []condition
}

// NewFilter checks a search.
func NewFilter(s Search) (Filter, error) {
	fields, fieldsErr := parseConditions(s.Fields)
	properties, err := parseConditions(s.Properties)
	f := Filter{search: s, text: []byte(s.Text), fields: fields, properties: properties}
	if digits, isHex := strings.CutPrefix(s.Key, "0x"); isHex {
		if key, err := hex.DecodeString(digits); err == nil {
			f.binaryKey = key
		}
	}
	return f, cmp.Or(fieldsErr, err)
}

// String says how the filter has understood its search, so that a person can see why it finds nothing. It is empty if the
// filter selects all.
func (f *Filter) String() string {
	var parts []string
	add := func(applies bool, format string, value any) {
		if applies {
			parts = append(parts, fmt.Sprintf(format, value))
		}
	}
	moment := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }
	s := &f.search
	add(s.Key != "", "the key is %q", s.Key)
	add(s.Text != "", "the body contains %q", s.Text)
	for _, c := range f.fields {
		add(true, "the JSON field %s", c)
	}
	for _, c := range f.properties {
		add(true, "the header or property %s", c)
	}
	add(s.RecordFromMS != 0, "the record's time is %s or later", moment(s.RecordFromMS))
	add(s.RecordUntilMS != 0, "the record's time is before %s", moment(s.RecordUntilMS))
	return strings.Join(parts, ", and ")
}

// Matches reports whether a stored message passes the filter.
func (f *Filter) Matches(raw []byte, storedMS int64) bool {
	if !f.hasKey(raw) || !f.isInTime(raw, storedMS) {
		return false
	}
	body, isPlain := amqp.Body(raw)
	if !isPlain {
		body = raw
	}
	switch {
	case len(f.text) > 0 && !f.hasText(raw, body, isPlain):
		return false
	case len(f.fields) > 0 && !f.fieldsHold(body, isPlain):
		return false
	}
	return len(f.properties) == 0 || allHold(f.properties, propertyGroups(raw)...)
}

func (f *Filter) hasKey(raw []byte) bool {
	if f.search.Key == "" {
		return true
	}
	key, _ := amqp.Key(raw)
	isBinaryMatch := len(key) > 0 && bytes.Equal(key, f.binaryKey)
	return isBinaryMatch || string(key) == f.search.Key
}

// isInTime takes the time of storing for a message without its own, as the Kafka port does.
func (f *Filter) isInTime(raw []byte, at int64) bool {
	s := &f.search
	if s.RecordFromMS == 0 && s.RecordUntilMS == 0 {
		return true
	}
	if own, has := recordTime(raw); has && !s.UsesAppendTime {
		at = own
	}
	return (s.RecordFromMS == 0 || at >= s.RecordFromMS) && (s.RecordUntilMS == 0 || at < s.RecordUntilMS)
}

func recordTime(raw []byte) (ms int64, has bool) {
	standard, _ := amqp.DecodeProperties(raw)
	at, has := standard.CreationTime.(amqp.Timestamp)
	return int64(at), has
}

// hasText also looks behind JSON's escapes, because many libraries write "Müller" as "M\u00fcller".
func (f *Filter) hasText(raw, body []byte, isPlain bool) bool {
	if f.search.Raw {
		return bytes.Contains(raw, f.text)
	}
	if bytes.Contains(body, f.text) {
		return isPlain || !HasNullBody(raw)
	}
	return bytes.IndexByte(body, '\\') >= 0 && bytes.Contains(unescaped(firstJSON(body)), f.text)
}

// HasNullBody reports whether a message is AMQP 1.0, and its body is null or missing.
func HasNullBody(message []byte) bool { return isNull(amqp.Decode(message)) }

func isNull(m amqp.Message) bool { return m.Text == nil && m.Binary == nil && m.Value == nil }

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
	if _, hasOwn := m.ApplicationProperties["key"]; !hasOwn { // people write key=… for the message's key
		if key, has := amqp.Key(raw); has {
			standard["key"] = string(key)
		}
	}
	return []any{standard, m.ApplicationProperties, m.Annotations}
}
