package usertext

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"unicode/utf16"
	"unicode/utf8"
)

// ErrEncoding is a file whose characters can't be told for certain.
var ErrEncoding = errors.New("the text is not in UTF-8")

// ErrTooLarge is a file of more bytes than any of its kind has.
var ErrTooLarge = errors.New("the file is too large")

// SecretBytesMax bounds files of passwords, hashes and secrets, and PEMBytesMax
// those of certificates: ten times what all public authorities together take.
const (
	SecretBytesMax = 64 << 10
	PEMBytesMax    = 4 << 20
)

// Read returns the text of the file at path, decoded.
func Read(path string, bytesMax int64) ([]byte, error) {
	raw, err := read(path, bytesMax)
	if err != nil {
		return nil, err
	}
	return Decode(path, raw)
}

// Decode returns what a file holds in UTF-8, without a byte-order mark and with \n
// at the end of each line. The file may be in UTF-8 or UTF-16. The error of any
// other encoding names the line.
func Decode(path string, raw []byte) ([]byte, error) {
	text := unixLines(toUTF8(raw))
	if err := check(text); err != nil {
		return nil, fmt.Errorf("%s, %w", path, err)
	}
	return text, nil
}

// ReadPEM is Read for certificates and keys. Between their blocks anything may
// stand, in any encoding, and blocks may be indented, as copies from YAML are.
func ReadPEM(path string) ([]byte, error) {
	raw, err := read(path, PEMBytesMax)
	if err != nil {
		return nil, err
	}
	var text []byte
	for line := range bytes.Lines(unixLines(toUTF8(raw))) {
		text = append(append(text, bytes.TrimSpace(line)...), '\n')
	}
	return text, nil
}

// ReadLine returns the first line of r, without its end. It waits for no more than
// that: r may be a pipe that stays open.
func ReadLine(r io.Reader) (string, error) {
	in := bufio.NewReader(io.LimitReader(r, SecretBytesMax+1))
	var raw []byte
	for {
		part, err := in.ReadBytes('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return "", err
		}
		if raw = append(raw, part...); len(raw) > SecretBytesMax {
			return "", ErrTooLarge
		}
		if err == nil && len(raw)%2 == 1 && order(raw) == binary.LittleEndian {
			if half, err := in.ReadByte(); err == nil { // of the line's end
				raw = append(raw, half)
			}
		}
		text := unixLines(toUTF8(raw))
		line, _, whole := bytes.Cut(text, []byte("\n"))
		if whole || err != nil {
			return string(line), check(text)
		}
	}
}

// Line is the number of the line that the offset is in, from 1 on.
func Line(text []byte, offset int) int {
	return 1 + bytes.Count(text[:min(max(offset, 0), len(text))], []byte{'\n'})
}

func read(path string, bytesMax int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	raw, err := io.ReadAll(io.LimitReader(f, bytesMax+1))
	if err == nil && int64(len(raw)) > bytesMax {
		err = &fs.PathError{Op: "read", Path: path, Err: fmt.Errorf("%w: it has more than %s", ErrTooLarge, SizeText(bytesMax))}
	}
	return raw, err
}

// ByteOrderMark begins files in UTF-8 of some Windows programs.
const ByteOrderMark = "\uFEFF"

// noCharacter is a byte that UTF-8 never has. It stands for broken UTF-16, so that
// check finds both.
const noCharacter = 0xFF

// toUTF8 decodes UTF-16 and takes byte-order marks away. Anything else stays as
// it is.
func toUTF8(raw []byte) []byte {
	order := order(raw)
	if order == nil {
		return bytes.TrimPrefix(raw, []byte(ByteOrderMark))
	}
	text := make([]byte, 0, len(raw))
	for len(raw) >= 2 {
		r := rune(order.Uint16(raw))
		raw = raw[2:]
		if utf16.IsSurrogate(r) && len(raw) >= 2 {
			r = utf16.DecodeRune(r, rune(order.Uint16(raw)))
			raw = raw[2:]
		}
		if utf16.IsSurrogate(r) || r == utf8.RuneError {
			text = append(text, noCharacter)
			continue
		}
		text = utf8.AppendRune(text, r)
	}
	if len(raw) > 0 {
		text = append(text, noCharacter)
	}
	return bytes.TrimPrefix(text, []byte(ByteOrderMark))
}

// order tells UTF-16 by its mark or, without one, by its zeros: in a text that
// begins with a Latin letter and is mostly such, every second byte is one. It is
// nil for other encodings.
func order(raw []byte) binary.ByteOrder {
	switch {
	case bytes.HasPrefix(raw, []byte{0xFF, 0xFE}):
		return binary.LittleEndian
	case bytes.HasPrefix(raw, []byte{0xFE, 0xFF}):
		return binary.BigEndian
	case len(raw) < 2 || (raw[0] == 0) == (raw[1] == 0):
		return nil
	}
	zeros := bytes.Count(raw, []byte{0})
	switch {
	case zeros*4 <= len(raw):
		return nil
	case raw[0] == 0:
		return binary.BigEndian
	}
	return binary.LittleEndian
}

// unixLines ends lines with \n that end with \r\n or, on old Macs, \r alone.
func unixLines(text []byte) []byte {
	if bytes.IndexByte(text, '\r') < 0 {
		return text
	}
	return bytes.ReplaceAll(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n"))
}

// check finds bytes that are no character. Its error shows nothing of the text, which may be a
// secret.
func check(text []byte) error {
	for at := 0; at < len(text); {
		r, size := utf8.DecodeRune(text[at:])
		if r == utf8.RuneError && size == 1 {
			return fmt.Errorf("line %d: %w: save it as UTF-8 (a file of Windows: iconv -f WINDOWS-1252 -t UTF-8)", Line(text, at), ErrEncoding)
		}
		if r == 0 {
			return fmt.Errorf("line %d: %w: it has a zero byte", Line(text, at), ErrEncoding)
		}
		at += size
	}
	return nil
}
