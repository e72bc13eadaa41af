package console

import (
	"bytes"
	"encoding/json"
	"fmt"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/wire/amqp"
	"github.com/millrace/millrace/wire/kafka"
)

const (
	// shownBytesMax bounds the body of a Message in a list, and its properties.
	shownBytesMax = 16 << 10
	// encodedBytesMax bounds the texts in the JSON of a downloaded message's properties, and of its AMQP value.
	encodedBytesMax = 16 << 20
	// keyCharactersMax bounds the key in a list. The properties have more of it.
	keyCharactersMax = 128
)

// Message is a message prepared for display.
type Message struct {
	Offset      uint64  `json:"offset"`
	TimestampMS int64   `json:"timestamp_ms"`
	Bytes       int     `json:"bytes"`               // as published
	Key         *string `json:"key,omitempty"`       // see shownKey; an empty key differs from none
	RecordMS    *int64  `json:"record_ms,omitempty"` // the time that its publisher has given it
	Null        bool    `json:"null,omitempty"`      // it has no body, which deletes its key in a compact topic
	// Properties is indented JSON. It is a string because it may be truncated.
	Properties string `json:"properties,omitempty"`
	Body       []byte `json:"body,omitempty"`
	Binary     bool   `json:"binary,omitempty"`    // the body is not text
	Value      bool   `json:"value,omitempty"`     // the body is the JSON of a number, list or map
	Truncated  bool   `json:"truncated,omitempty"` // the body or the properties are incomplete
	Problem    string `json:"problem,omitempty"`   // why the content is missing
}

// messageOf decodes a message. The result shares no memory with raw.
func messageOf(offset uint64, at int64, raw []byte, bytesMax int) Message {
	m := Message{Offset: offset, TimestampMS: at, Bytes: len(raw)}
	if key, has := amqp.Key(raw); has {
		m.Key = new(shownKey(key))
	}
	decoded := amqp.Decode(raw)
	_, isTombstone := decoded.Annotations[kafka.NullAnnotation]
	shorten := func(content []byte) []byte {
		m.Truncated = m.Truncated || len(content) > bytesMax
		return bytes.Clone(content[:min(len(content), bytesMax)])
	}
	encode := func(value any) []byte {
		budget := jsonBudget{bytesLeft: min(bytesMax, encodedBytesMax)}
		text := indented(budget.fit(value))
		m.Truncated = m.Truncated || budget.exceeded()
		return shorten(text)
	}
	switch {
	case len(decoded.Bytes()) == 0 && decoded.Value == nil:
		m.Null = isTombstone || isNull(decoded)
	case decoded.Text != nil:
		m.Body = shorten([]byte(*decoded.Text))
	case decoded.Value != nil:
		m.Body = encode(decoded.Value)
		m.Value = true
	default:
		m.Body = shorten(decoded.Binary)
		m.Binary = true
	}
	if properties := string(encode(decoded)); properties != "{}" {
		m.Properties = properties
	}
	return m
}

// shownKey returns the start of a message's key. A key that is no text, such as a number from a Kafka
// producer, appears as the binary constant that finds it in an expression.
func shownKey(key []byte) string {
	format := "%.*s"
	if !utf8.Valid(key) || bytes.ContainsFunc(key, unicode.IsControl) {
		format = "0x%.*X"
	}
	start := fmt.Sprintf(format, keyCharactersMax+1, key)
	if utf8.RuneCountInString(start) > keyCharactersMax {
		return fmt.Sprintf("%.*s…", keyCharactersMax, start)
	}
	return start
}

func indented(value any) []byte {
	var text bytes.Buffer
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", "  ")
	_ = enc.Encode(value) // package amqp returns only values that JSON can hold
	return bytes.TrimSpace(text.Bytes())
}
