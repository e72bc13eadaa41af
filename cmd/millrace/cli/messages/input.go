package messages

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/wire/amqp"
)

// This file turns a line of the input into a routing key and a message.

// splitKey returns a line's routing key, and the part of the line that is the message.
func (p *publishRun) splitKey(line []byte) (key string, rest []byte, err error) {
	switch {
	case p.routingSeparator != "":
		before, after, found := bytes.Cut(line, []byte(p.routingSeparator))
		if !found || len(before) == 0 {
			return "", nil, fmt.Errorf("it does not start with a key and %q", p.routingSeparator)
		}
		return string(before), after, nil
	case p.routingField != "":
		var isNumber bool
		key, isNumber, err = fieldOf(line, p.routingField)
		if isNumber && strings.ContainsAny(key, ".eE") && !p.notedNumber {
			p.notedNumber = true
			fmt.Fprintf(p.notes, "note: the key %s is routed as it is written, so equal numbers such as 5 and 5.0 may go to different partitions\n", key)
		}
	}
	return key, line, err
}

// fieldOf returns a text or a number from a JSON object. Dots in path lead into inner objects,
// unless a field has them in its name.
func fieldOf(line []byte, path string) (_ string, isNumber bool, _ error) {
	var object map[string]any
	if err := decodeLine(line, &object); err != nil {
		return "", false, err
	}
	for rest := path; object != nil; {
		if number, ok := object[rest].(json.Number); ok {
			return number.String(), true, nil
		}
		if text, _ := object[rest].(string); text != "" {
			return text, false, nil
		}
		var outer string
		outer, rest, _ = strings.Cut(rest, ".")
		object, _ = object[outer].(map[string]any)
	}
	return "", false, fmt.Errorf("it has no text or number in the field %q", path)
}

// encode appends a line's message to dst.
func (o *publishOptions) encode(dst []byte, key string, line []byte) ([]byte, error) {
	switch {
	case !o.json && o.raw:
		return append(dst, line...), nil
	case !o.json:
		if o.storeKey {
			dst = amqp.AppendKey(dst, key)
		}
		return amqp.AppendData(append(dst, o.sections...), line), nil
	}
	var r record
	if err := decodeLine(line, &r); err != nil {
		return nil, err
	}
	if o.storeKey {
		replaceKey(&r.Message, key)
	}
	if !o.raw {
		return amqp.AppendMessage(dst, &r.Message)
	}
	if (r.Text == nil) == (r.Binary == nil) || r.Value != nil || r.Properties != (amqp.Properties{}) || len(r.Annotations)+len(r.ApplicationProperties) > 0 {
		return nil, errors.New("a raw message has body or body_base64, and no properties; give --raw to both consume and publish, or to neither")
	}
	return append(dst, r.Bytes()...), nil
}

// replaceKey gives a message a key, and keeps its other annotations.
func replaceKey(m *amqp.Message, key string) {
	if m.Annotations == nil {
		m.Annotations = map[string]any{}
	}
	var value any = key
	if !utf8.ValidString(key) {
		value = []byte(key)
	}
	m.Annotations["x-routing-key"] = value
	if m.Annotations["x-exchange"] == "" { // with the default exchange, amqp.Key would take the key for an address
		delete(m.Annotations, "x-exchange")
	}
}

// decodeLine reads one JSON object. It refuses what package json would drop or replace in silence.
func decodeLine(line []byte, into any) error {
	line = bytes.TrimSpace(bytes.TrimPrefix(line, []byte(usertext.ByteOrderMark)))
	switch {
	case len(line) == 0:
		return errors.New("it is empty")
	case line[0] != '{' || !json.Valid(line):
		return errors.New("it is not one JSON object; jq -c puts each object on one line")
	case !jsontext.Value(line).IsValid(jsontext.AllowDuplicateNames(true)):
		return errors.New("it has text that is not UTF-8")
	}
	d := json.NewDecoder(bytes.NewReader(line))
	d.UseNumber()
	d.DisallowUnknownFields()
	return d.Decode(into)
}

// isRecord reports whether a line looks like the JSON of consume.
func isRecord(line []byte) bool {
	var r record
	return decodeLine(line, &r) == nil && r.Timestamp != 0
}
