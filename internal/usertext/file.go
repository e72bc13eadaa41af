package usertext

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"unicode/utf16"
	"unicode/utf8"
)

// ErrEncoding means that a file is neither UTF-8 nor UTF-16.
var ErrEncoding = errors.New("the text is not in UTF-8")

// ErrTooLarge means that a file exceeds the size limit for its kind.
var ErrTooLarge = errors.New("the file is too large")

// SecretBytesMax bounds files with passwords, hashes and secrets. PEMBytesMax bounds certificate
// files, at ten times the size of a bundle of all public authorities.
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

// Decode converts UTF-8 or UTF-16 to UTF-8 with \n line endings and no byte-order mark. For any
// other encoding, the error names the first bad line.
func Decode(path string, raw []byte) ([]byte, error) {
	text, err := convert(raw)
	if err = cmp.Or(err, check(text)); err != nil {
		return nil, fmt.Errorf("%s, %w", path, err)
	}
	return text, nil
}

// convert is Decode without the check for UTF-8.
func convert(raw []byte) ([]byte, error) {
	return unixLines(toUTF8(raw)), OtherFormat(raw)
}

// ReadLine returns the first line of r without its line ending. It does not wait for EOF, because r
// may be a pipe that stays open.
func ReadLine(r io.Reader) (string, error) {
	in := bufio.NewReader(io.LimitReader(r, SecretBytesMax+1))
	var raw []byte
	for {
		part, err := in.ReadBytes('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return "", err
		}
		raw = append(raw, part...)
		if len(raw) > SecretBytesMax {
			return "", ErrTooLarge
		}
		if err == nil && len(raw)%2 == 1 && order(raw) == binary.LittleEndian {
			if half, err := in.ReadByte(); err == nil { // the second byte of a UTF-16 newline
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

// Line returns the 1-based number of the line that contains offset.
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

// ByteOrderMark is the prefix that some Windows programs add to UTF-8 files.
const ByteOrderMark = "\uFEFF"

// noCharacter never occurs in UTF-8. toUTF8 writes it for invalid UTF-16, so that check rejects
// that too.
const noCharacter = 0xFF

// toUTF8 decodes UTF-16 and takes byte-order marks away. Anything else stays as
// it is.
func toUTF8(raw []byte) []byte {
	order := order(raw)
	if order == nil {
		return bytes.TrimPrefix(raw, []byte(ByteOrderMark))
	}
	units := make([]uint16, len(raw)/2)
	for i := range units {
		units[i] = order.Uint16(raw[2*i:])
	}
	text := bytes.ReplaceAll([]byte(string(utf16.Decode(units))), []byte(string(utf8.RuneError)), []byte{noCharacter})
	if len(raw)%2 == 1 {
		text = append(text, noCharacter)
	}
	return bytes.TrimPrefix(text, []byte(ByteOrderMark))
}

// order returns the byte order of UTF-16 text, or nil for other encodings. Without a byte-order
// mark it looks for zeros: in mostly Latin text, every second byte is zero.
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

// unixLines replaces \r\n and a lone \r with \n.
func unixLines(text []byte) []byte {
	if bytes.IndexByte(text, '\r') < 0 {
		return text
	}
	return bytes.ReplaceAll(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n"))
}

// check rejects invalid UTF-8 and zero bytes. Its error does not quote the text, which may be
// secret.
func check(text []byte) error {
	if err := checkZeros(text); err != nil {
		return err
	}
	number := 0
	for line := range bytes.Lines(text) {
		number++
		if !utf8.Valid(line) {
			return fmt.Errorf("line %d: %w: save it as UTF-8 (a file of Windows: iconv -f WINDOWS-1252 -t UTF-8)", number, ErrEncoding)
		}
	}
	return nil
}

func checkZeros(text []byte) error {
	if at := bytes.IndexByte(text, 0); at >= 0 {
		return fmt.Errorf("line %d: %w: it has a zero byte, as UTF-16 does: save it as UTF-8", Line(text, at), ErrEncoding)
	}
	return nil
}
