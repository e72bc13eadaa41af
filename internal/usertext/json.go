package usertext

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"reflect"
	"unicode"
)

// CheckJSON refuses text that is not one JSON value in UTF-8, and names the line. Package json alone
// would turn invalid bytes, and escapes of half a character, into U+FFFD, so different names would
// become one. The error for blank text wraps io.EOF.
func CheckJSON(text []byte) error {
	if err := check(text); err != nil {
		return err
	}
	d := jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowDuplicateNames(true))
	_, err := d.ReadValue()
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return fmt.Errorf("line %d: the JSON is not valid: %w", Line(text, int(syntax.ByteOffset)), syntax.Err)
	}
	if err != nil {
		return fmt.Errorf("it is empty: %w", err)
	}
	if rest := bytes.TrimLeftFunc(text[d.InputOffset():], unicode.IsSpace); len(rest) > 0 {
		return fmt.Errorf("line %d: more follows the first value", Line(text, len(text)-len(rest)))
	}
	return nil
}

// DecodeJSON decodes text that passes CheckJSON, after an optional byte-order mark. With strict, it
// rejects unknown fields.
func DecodeJSON(raw []byte, into any, strict bool) error {
	text := bytes.TrimPrefix(raw, []byte(ByteOrderMark))
	if err := cmp.Or(OtherFormat(raw), CheckJSON(text)); err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(text))
	if strict {
		d.DisallowUnknownFields()
	}
	return ExplainJSON(d.Decode(into))
}

// ExplainJSON describes a value of the wrong type without Go's names. It returns other errors unchanged.
func ExplainJSON(err error) error {
	wrong, ok := errors.AsType[*json.UnmarshalTypeError](err)
	if !ok {
		return err
	}
	names := map[string]string{"string": "a text", "number": "a number", "bool": "true or false", "array": "a list", "object": "an object"}
	want := "of another type"
	switch zero := reflect.Zero(wrong.Type); {
	case zero.CanInt():
		want = fmt.Sprintf("a whole number of up to %d bits, without a decimal point", wrong.Type.Bits())
	case zero.CanUint():
		want = fmt.Sprintf("a whole number of up to %d bits, without a sign or a decimal point", wrong.Type.Bits())
	case zero.CanFloat():
		want = names["number"]
	case zero.Kind() == reflect.Slice:
		want = names["array"]
	case zero.Kind() == reflect.Map, zero.Kind() == reflect.Struct:
		want = names["object"]
	case zero.Kind() == reflect.String, zero.Kind() == reflect.Bool:
		want = names[zero.Kind().String()]
	}
	return fmt.Errorf("%s is %s, but must be %s", cmp.Or(wrong.Field, "it"), cmp.Or(names[wrong.Value], "the "+wrong.Value), want)
}
