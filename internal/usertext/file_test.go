package usertext

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

const sample = "# jörg 👩\nname = \"jörg\"\n\nlast = 1\n"

func utf16Of(text string, order binary.AppendByteOrder) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

// forms are ways to save a text that all mean the same.
func forms(text string) map[string]string {
	windows := strings.ReplaceAll(text, "\n", "\r\n")
	return map[string]string{
		"as it is": text, "mark": "\uFEFF" + text, "windows": windows, "mark, windows": "\uFEFF" + windows,
		"old mac": strings.ReplaceAll(text, "\n", "\r"), "mixed": strings.Replace(text, "\n", "\r\n", 1),
		"utf-16 le": utf16Of("\uFEFF"+windows, binary.LittleEndian), "utf-16 be": utf16Of("\uFEFF"+windows, binary.BigEndian),
	}
}

func write(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file.txt")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestRead(t *testing.T) {
	for name, text := range forms(sample) {
		if got, err := Read(write(t, text), 1000); err != nil || string(got) != sample {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	for _, row := range []struct{ name, text, says string }{
		{"cp1252", "a = 1\nname = \"j\xf6rg\"\n", "file.txt, line 2: the text is not in UTF-8"},
		{"cp1252, old mac", "a = 1\rname = \"j\xf6rg\"\r", "line 2"},
		{"a zero byte", "a = 1\nb = \"\x00\"\n", "line 2: the text is not in UTF-8: it has a zero byte"},
		{"UTF-16 LE without a mark", utf16Of(sample, binary.LittleEndian), "line 1: the text is not in UTF-8: it has a zero byte, as UTF-16"},
		{"UTF-16 BE without a mark", utf16Of(sample, binary.BigEndian), "line 1: the text is not in UTF-8: it has a zero byte, as UTF-16"},
		{"half of a character in UTF-16", utf16Of("\uFEFFa = 1\nb", binary.LittleEndian) + "c", "line 2: the text is not in UTF-8: its UTF-16 has a damaged"},
		{"half of a pair in UTF-16", utf16Of("\uFEFFa = 1\nb", binary.LittleEndian) + "\x3d\xd8", "line 2: the text is not in UTF-8: its UTF-16 has a damaged"},
		{"cp1252 after a mark", "\uFEFFa = 1\nname = \"j\xf6rg\"\n", "line 2: the text is not in UTF-8"},
		{"too large", strings.Repeat("a", 1001), "it has more than 1kB"},
	} {
		got, err := Read(write(t, row.text), 1000)
		if err == nil || !strings.Contains(err.Error(), row.says) {
			t.Errorf("%s: %q, %v, want it to say %q", row.name, got, err, row.says)
		}
		if err != nil && strings.Contains(err.Error(), "j\xf6rg") {
			t.Errorf("%s: the error shows the text, which may be a secret: %v", row.name, err)
		}
	}
	if _, err := Read(filepath.Join(t.TempDir(), "none"), 1000); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no file: %v", err)
	}
}

func TestReadPEM(t *testing.T) {
	const block = "-----BEGIN X-----\nAAAA\n-----END X-----\n"
	for name, text := range forms(block) {
		if got, err := ReadPEM(write(t, text)); err != nil || string(got) != block {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

// Each form is one line in a pipe that stays open.
func TestReadLine(t *testing.T) {
	const secret = "sécret Ċ ਅ"
	for name, text := range forms(secret + "\n") {
		r, w := io.Pipe()
		go func() {
			_, _ = io.WriteString(w, text)
			if name == "old mac" { // its line ends with the pipe
				_ = w.Close()
			}
		}()
		if got, err := ReadLine(r); err != nil || got != secret {
			t.Errorf("%s: %q, %v", name, got, err)
		}
		_ = r.Close()
	}
	for text, want := range map[string]string{"": "", "a": "a", "a\nb\n": "a", "a \n": "a ", "\n": "", "a\uFFFD\n": "a\uFFFD"} {
		if got, err := ReadLine(strings.NewReader(text)); err != nil || got != want {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
	for name, text := range map[string]string{
		"cp1252":                   "s\xe9cret\n",
		"UTF-16 LE without a mark": utf16Of("secret\r\n", binary.LittleEndian),
		"UTF-16 BE without a mark": utf16Of("secret\r\n", binary.BigEndian),
		"truncated UTF-16":         utf16Of("\uFEFFsecre", binary.LittleEndian) + "t",
	} {
		if got, err := ReadLine(strings.NewReader(text)); !errors.Is(err, ErrEncoding) {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	if _, err := ReadLine(strings.NewReader(strings.Repeat("a", SecretBytesMax+2))); !errors.Is(err, ErrTooLarge) {
		t.Errorf("too long: %v", err)
	}
}
