package usertext

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// HalfCharacter returns the position of the first escape in JSON that is half of a UTF-16 pair,
// or −1. Python writes a byte that is not UTF-8 in this way. Go's decoder turns each such escape
// into U+FFFD, so different names would become one.
func HalfCharacter(text []byte) int {
	const escapeBytes = len(`\u0000`)
	escaped := func(at int) rune {
		if at+escapeBytes > len(text) || !bytes.HasPrefix(text[at:], []byte(`\u`)) {
			return 0
		}
		unit, _ := strconv.ParseUint(string(text[at+2:at+escapeBytes]), 16, 16) // the decoder refuses other digits
		return rune(unit)
	}
	for at := 0; at < len(text); at++ {
		if text[at] != '\\' {
			continue
		}
		if unit := escaped(at); utf16.IsSurrogate(unit) {
			if utf16.DecodeRune(unit, escaped(at+escapeBytes)) == unicode.ReplacementChar {
				return at
			}
			at += escapeBytes
		}
		at++ // the next byte may be a backslash that starts nothing
	}
	return -1
}

// DecodeJSON decodes one value in UTF-8 or UTF-16. With strict, it rejects unknown fields. The error
// for blank text wraps io.EOF.
func DecodeJSON(raw []byte, into any, strict bool) error {
	if err := OtherFormat(raw); err != nil {
		return err
	}
	text := toUTF8(raw)
	if !utf8.Valid(text) || HalfCharacter(text) >= 0 {
		// The decoder would replace the bad bytes with U+FFFD, which changes names.
		return errors.New("it is not UTF-8")
	}
	d := json.NewDecoder(bytes.NewReader(text))
	if strict {
		d.DisallowUnknownFields()
	}
	switch err := d.Decode(into); {
	case errors.Is(err, io.EOF):
		return fmt.Errorf("it is empty: %w", err)
	case err != nil:
		return ExplainJSON(text, err)
	case len(bytes.TrimSpace(text[d.InputOffset():])) > 0:
		return errors.New("more follows the first value")
	}
	return nil
}

// ExplainJSON adds the likely cause to a syntax error in text, and describes a value of the wrong type
// without Go's names. It returns other errors unchanged.
func ExplainJSON(text []byte, err error) error {
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return explainType(wrong)
	}
	syntax, ok := errors.AsType[*json.SyntaxError](err)
	if !ok {
		return err
	}
	at := min(max(int(syntax.Offset)-1, 0), len(text))
	before := bytes.TrimSpace(text[:at])
	rest := text[at:]
	starts := func(texts ...string) bool {
		return slices.ContainsFunc(texts, func(s string) bool { return bytes.HasPrefix(rest, []byte(s)) })
	}
	var cause string
	switch {
	case len(bytes.TrimSpace(text)) == 0:
		return errors.New("it is empty")
	case len(before) == 0 && starts("<"):
		cause = "it looks like a web page"
	case starts("```"):
		cause = "remove the lines with ```"
	case starts("/", "#"):
		cause = "JSON has no comments"
	case starts("}", "]") && bytes.HasSuffix(before, []byte(",")):
		cause = "remove the comma before it"
	case starts("“", "”", "„", "‘", "'"):
		cause = "use straight double quotes"
	case starts("\u00a0"):
		cause = "it is a no-break space"
	default:
		return err
	}
	return fmt.Errorf("%w: %s", err, cause)
}

func explainType(wrong *json.UnmarshalTypeError) error {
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
	// The path also has the Go names of embedded structs.
	path := slices.DeleteFunc(strings.Split(wrong.Field, "."), func(name string) bool { return name != strings.ToLower(name) })
	return fmt.Errorf("%s is %s, but must be %s", cmp.Or(strings.Join(path, "."), "it"), cmp.Or(names[wrong.Value], "the "+wrong.Value), want)
}
