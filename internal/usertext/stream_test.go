package usertext

import (
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"
)

func TestNewReader(t *testing.T) {
	const text = "one\r\nzwölf 𝄞 \uFFFD \u0a0a\n"
	little, big := binary.LittleEndian, binary.BigEndian
	for _, row := range []struct {
		name, in, want string
		err            error
	}{
		{"empty", "", "", nil},
		{"UTF-8", text, text, nil},
		{"UTF-8 with a mark", ByteOrderMark + text, text, nil},
		{"only a mark", ByteOrderMark, "", nil},
		{"only a mark of UTF-16", "\xFF\xFE", "", nil},
		{"little end first", utf16Of(ByteOrderMark+text, little), text, nil},
		{"big end first", utf16Of(ByteOrderMark+text, big), text, nil},
		{"UTF-16 without a mark", utf16Of(text, little), utf16Of(text, little), nil},
		{"longer than a buffer", utf16Of(ByteOrderMark+strings.Repeat(text, 3000), little), strings.Repeat(text, 3000), nil},
		{"a code page", "zw\xF6lf\n", "zw\xF6lf\n", nil},
		{"UTF-32", "\xFF\xFE\x00\x00a\x00\x00\x00", "", errUTF32},
		{"truncated within a unit", "\xFF\xFEa\x00b", "a\uFFFD", nil},
		{"half a pair", "\xFF\xFEa\x00\x34\xD8b\x00c\x00", "a\uFFFDbc", nil},
	} {
		for _, pieces := range []func(io.Reader) io.Reader{iotest.DataErrReader, iotest.OneByteReader, iotest.HalfReader} {
			if got, err := io.ReadAll(NewReader(pieces(strings.NewReader(row.in)))); string(got) != row.want || !errors.Is(err, row.err) {
				t.Errorf("%s: got %.80q and %v, want %.80q and %v", row.name, got, err, row.want, row.err)
			}
		}
	}
}

// readsTooFar stands for a pipe that stays open and silent.
type readsTooFar struct{ *testing.T }

func (r readsTooFar) Read([]byte) (int, error) {
	r.Error("the reader waits for more than the line")
	return 0, io.EOF
}

func TestNewReader_holdsNoLineBack(t *testing.T) {
	for in, want := range map[string]string{"\n": "\n", "a\n": "a\n", "\xFF\xFE\n\x00": "\n", "\xFE\xFF\x00a\x00\n": "a\n"} {
		got := make([]byte, len(want))
		if _, err := io.ReadFull(NewReader(io.MultiReader(strings.NewReader(in), readsTooFar{t})), got); string(got) != want {
			t.Errorf("%q: got %q and %v", in, got, err)
		}
	}
}

// Any input passes unchanged, becomes UTF-8 or fails. Any text survives the way through UTF-16.
func FuzzNewReader(f *testing.F) {
	for _, seed := range []string{"a\n", "\xFF\xFEa\x00\x34\xD8", "\x00a\x00\n", "𝄞"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, in string) {
		got, err := io.ReadAll(NewReader(iotest.HalfReader(strings.NewReader(in))))
		if err == nil && !utf8.Valid(got) && string(got) != strings.TrimPrefix(in, ByteOrderMark) {
			t.Fatalf("%q became %q", in, got)
		}
		if !utf8.ValidString(in) {
			return
		}
		got, err = io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(utf16Of(ByteOrderMark+in, binary.BigEndian)))))
		if err != nil || string(got) != in {
			t.Fatalf("%q came back as %q: %v", in, got, err)
		}
	})
}
