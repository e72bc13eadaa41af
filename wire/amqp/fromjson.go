package amqp

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/millrace/millrace/wire/internal/amqp10"
)

// Bytes returns the body, if it is text or binary.
func (m *Message) Bytes() []byte {
	if m.Text != nil {
		return []byte(*m.Text)
	}
	return m.Binary
}

// AppendMessage reverses Decode for a message that was read from JSON with UseNumber.
//
// The standard properties get the types that AMQP prescribes. JSON does not keep the types of other
// values: a whole number becomes an int or, if it needs more than 32 bits, a long. Any other number becomes
// a double, and a body a data section.
func AppendMessage(dst []byte, m *Message) ([]byte, error) {
	if m.Text != nil && m.Binary != nil || m.Value != nil && (m.Text != nil || m.Binary != nil) {
		return nil, errors.New("it has more than one of body, body_base64 and body_value")
	}
	var c converter
	if len(m.Annotations) > 0 {
		dst = AppendSection(dst, SectionAnnotations, c.pairs(m.Annotations, true))
	}
	if list := c.properties(m.Properties); slices.ContainsFunc(list, func(v any) bool { return v != nil }) {
		dst = AppendSection(dst, SectionProperties, list)
	}
	if len(m.ApplicationProperties) > 0 {
		dst = AppendSection(dst, SectionApplicationProperties, c.pairs(m.ApplicationProperties, false))
	}
	if m.Text != nil || m.Binary != nil {
		return AppendData(dst, m.Bytes()), c.err
	}
	dst = AppendSection(dst, amqp10.SectionValue, c.value(m.Value))
	return dst, c.err
}

// A converter turns values from JSON into values to encode. After an error its results mean nothing.
type converter struct{ err error }

func (c *converter) value(v any) any {
	switch v := v.(type) {
	case json.Number:
		if n, err := strconv.ParseInt(v.String(), 10, 32); err == nil {
			return int32(n)
		}
		if n, err := v.Int64(); err == nil {
			return n
		}
		if n, err := strconv.ParseUint(v.String(), 10, 64); err == nil {
			return n
		}
		f, err := v.Float64()
		if err != nil {
			c.err = fmt.Errorf("the number %.30s is too large", v)
		}
		return f
	case []any:
		list := make(List, len(v))
		for i := range v {
			list[i] = c.value(v[i])
		}
		return list
	case map[string]any:
		if text, ok := v["base64"].(string); ok && len(v) == 1 {
			if b, err := base64.StdEncoding.DecodeString(text); err == nil {
				return b
			}
		}
		return c.pairs(v, false)
	}
	return v
}

func (c *converter) pairs(object map[string]any, symbols bool) (pairs Map) {
	for _, name := range slices.Sorted(maps.Keys(object)) {
		var key any = name
		if symbols {
			key = Symbol(name)
		}
		pairs = append(pairs, key, c.value(object[name]))
	}
	return pairs
}

// properties converts a value to its property's type if it fits. It keeps any other value, as
// Decode does.
func (c *converter) properties(p Properties) List {
	for _, field := range p.fields() {
		*field = c.value(*field)
		if n, ok := (*field).(int32); ok {
			*field = int64(n)
		}
		switch v := (*field).(type) {
		case string:
			switch field {
			case &p.UserID:
				*field = []byte(v)
			case &p.ContentType, &p.ContentEncoding:
				*field = Symbol(v)
			}
		case int64:
			switch {
			case field == &p.ExpiryTime, field == &p.CreationTime:
				*field = Timestamp(v)
			case field == &p.GroupSequence && v == int64(uint32(v)):
				*field = uint32(v)
			case v >= 0:
				*field = uint64(v)
			}
		}
	}
	return p.List()
}
