package console

import (
	"maps"
	"reflect"
	"slices"

	"github.com/millrace/millrace/wire/amqp"
)

// A jsonBudget shortens decoded values before they are encoded for display. The encoder holds
// several copies of its output, and writes six bytes for a control character.
//
// It takes the values in the encoder's order, so the beginning of the JSON stays the same.
type jsonBudget struct{ bytesLeft int }

func (b *jsonBudget) exceeded() bool { return b.bytesLeft < 0 }

// fit returns as much of a value as the budget allows. Of a message, it returns no body.
func (b *jsonBudget) fit(value any) any {
	switch v := value.(type) {
	case amqp.Message:
		for _, field := range reflect.ValueOf(&v.Properties).Elem().Fields() {
			if !field.IsNil() {
				field.Set(reflect.ValueOf(b.fit(field.Interface())))
			}
		}
		return amqp.Message{Properties: v.Properties, Annotations: b.fitMap(v.Annotations), ApplicationProperties: b.fitMap(v.ApplicationProperties)}
	case map[string]any:
		return b.fitMap(v)
	case []any:
		items := make([]any, len(v))
		for i := range v {
			items[i] = b.fit(v[i])
		}
		return items
	case string:
		return b.fitText(v)
	case amqp.Bytes:
		size := min(len(v.Base64), max(b.bytesLeft, 0))
		b.bytesLeft -= len(v.Base64)
		return amqp.Bytes{Base64: v.Base64[:size]}
	}
	return value
}

func (b *jsonBudget) fitMap(pairs map[string]any) map[string]any {
	kept := map[string]any{}
	for _, key := range slices.Sorted(maps.Keys(pairs)) {
		if !b.exceeded() {
			kept[b.fitText(key)] = b.fit(pairs[key])
		}
	}
	return kept
}

func (b *jsonBudget) fitText(text string) string {
	for i, c := range text {
		switch c {
		case '"', '\\', '\b', '\f', '\n', '\r', '\t':
			b.bytesLeft -= len(`\n`)
		default:
			b.bytesLeft -= len(string(c))
			if c < ' ' {
				b.bytesLeft -= len("u0000")
			}
		}
		if b.exceeded() {
			return text[:i]
		}
	}
	return text
}
