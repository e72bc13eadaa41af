package messages

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
)

func TestLineReader(t *testing.T) {
	for _, row := range []struct {
		name, in string
		raw      bool
		json     bool
		want     []string
		err      error
		note     string
	}{
		{name: "a mark and CRLF", in: "\uFEFFa\r\nb\r\n", want: []string{"a", "b"}, err: io.EOF},
		{name: "UTF-16", in: "\xFF\xFEa\x00\r\x00\n\x00b\x00", want: []string{"a", "b"}, err: io.EOF},
		{name: "UTF-16 LE without a mark", in: "a\x00\n\x00", err: errZeroByte},
		{name: "UTF-16 BE without a mark", in: "\x00a\x00\n", err: errZeroByte},
		{name: "UTF-16 appended to UTF-8", in: "a\n\xFF\xFEb\x00\n\x00", want: []string{"a"}, err: errZeroByte},
		{name: "truncated UTF-16", in: "\xFF\xFEa\x00\n\x00b", want: []string{"a", "\uFFFD"}, err: io.EOF, note: "line 2 has U+FFFD"},
		{name: "a code page", in: "zw\xF6lf\n", want: []string{"zw\xF6lf"}, err: io.EOF, note: "line 1 is not UTF-8"},
		{name: "JSON in a code page", in: "\"\xF6\"", json: true, want: []string{"\"\xF6\""}, err: io.EOF},
		{name: "JSON with half of a pair", in: "\xFF\xFE\"\x00\x34\xD8\"\x00", json: true, want: []string{"\"\uFFFD\""}, err: io.EOF, note: "line 1 has U+FFFD"},
		{name: "JSON with CR alone", in: "{}\r{}\r", json: true, want: []string{"{}\r{}"}, err: io.EOF, note: "line 1 has a CR without LF"},
		{name: "raw", in: "a\x00\r\n", raw: true, want: []string{"a\x00\r"}, err: io.EOF},
	} {
		var notes strings.Builder
		var got []string
		r := newLineReader(strings.NewReader(row.in), row.raw, &notes)
		r.json = row.json
		line, err := r.next()
		for ; err == nil; line, err = r.next() {
			got = append(got, string(line))
		}
		if !slices.Equal(got, row.want) || !errors.Is(err, row.err) {
			t.Errorf("%s: got %q and %v, want %q and %v", row.name, got, err, row.want, row.err)
		}
		if (notes.Len() == 0) != (row.note == "") || !strings.Contains(notes.String(), row.note) {
			t.Errorf("%s: the note is %q, want %q", row.name, notes.String(), row.note)
		}
	}
}
