package usertext

import (
	"encoding/binary"
	"strings"
	"testing"
)

type embedded struct {
	Inner map[string][]struct {
		Size int `json:"size"`
	} `json:"inner"`
}

func TestDecodeJSON(t *testing.T) {
	const clean = "{\r\n\"name\": \"jörg\"}\r\n"
	const utf16 = "line 1: the text is not in UTF-8: it has a zero byte, as UTF-16"
	for _, row := range []struct{ name, text, says string }{
		{"clean", clean, ""},
		{"a mark", ByteOrderMark + clean, ""},
		{"UTF-16", utf16Of(ByteOrderMark+clean, binary.LittleEndian), utf16},
		{"UTF-16 without a mark", utf16Of(clean, binary.BigEndian), utf16},
		{"a code page", "{\n\"name\": \"j\xf6rg\"}", "line 2: the text is not in UTF-8"},
		{"half of a character", "{\n\"name\": \"j\\udcf6rg\"}", "line 2: the JSON is not valid: invalid surrogate pair"},
		{"two first halves", `{"name": "\ud83d\ud83d"}`, "invalid surrogate pair"},
		{"a whole pair, in a name that is given twice", `{"name": "\ud83d\uDE00 \\udcff", "name": "j\u00f6rg"}`, ""},
		{"truncated", "{\n\"name\": ", "line 2: the JSON is not valid: unexpected EOF"},
		{"another type, deep inside", `{"inner": {"Eu": [{"size": "1"}]}}`, "inner.Eu.0.size is a text, but must be a whole number"},
		{"a comma too many", "{\"name\": \"a\",\n\n}", "the JSON is not valid: invalid character"},
		{"another type", `{"name": 1}`, "name is a number, but must be a text"},
		{"two values", clean + clean, "line 3: more follows"},
		{"blank", " \n", "it is empty"},
		{"gzip", "\x1f\x8b\x08\x00", "gzip"},
	} {
		var got struct {
			embedded
			Name string `json:"name"`
		}
		err := DecodeJSON([]byte(row.text), &got, true)
		if row.says == "" && (err != nil || got.Name != "jörg") {
			t.Errorf("%s: got %q and %v", row.name, got.Name, err)
		}
		if row.says != "" && (err == nil || !strings.Contains(err.Error(), row.says)) {
			t.Errorf("%s: got %v, want %q", row.name, err, row.says)
		}
	}
}
