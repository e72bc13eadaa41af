package usertext

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"unicode/utf8"
)

// ErrEncoding means that a file is neither UTF-8, nor UTF-16 with a byte-order mark.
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

// Decode converts UTF-8, or UTF-16 with a byte-order mark, to UTF-8 with \n line endings and no mark.
// For any other encoding, the error names the first bad line.
func Decode(path string, raw []byte) ([]byte, error) {
	text, err := convert(raw)
	if err = cmp.Or(err, check(text)); err != nil {
		return nil, fmt.Errorf("%s, %w", path, err)
	}
	return text, nil
}

// convert is Decode without the check for UTF-8.
func convert(raw []byte) ([]byte, error) {
	text, err := io.ReadAll(NewReader(bytes.NewReader(raw)))
	text = unixLines(text)
	return text, cmp.Or(err, checkReplaced(raw, text))
}

// ReadLine returns the first line of r without its line ending. It does not wait for EOF, because r
// may be a pipe that stays open.
func ReadLine(r io.Reader) (string, error) {
	var raw bytes.Buffer
	text, err := bufio.NewReader(NewReader(io.TeeReader(io.LimitReader(r, SecretBytesMax+1), &raw))).ReadBytes('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	if raw.Len() > SecretBytesMax {
		return "", ErrTooLarge
	}
	line, _, _ := bytes.Cut(unixLines(text), []byte("\n"))
	return string(line), cmp.Or(check(text), checkReplaced(raw.Bytes(), text))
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

// checkReplaced rejects a U+FFFD that the conversion of raw has put into text. It would change a name
// or a password in silence.
func checkReplaced(raw, text []byte) error {
	replacement := []byte(string(utf8.RuneError))
	if at := bytes.Index(text, replacement); at >= 0 && !bytes.Contains(raw, replacement) {
		return fmt.Errorf("line %d: %w: its UTF-16 has a damaged character: correct it, and save it as UTF-8", Line(text, at), ErrEncoding)
	}
	return nil
}

func checkZeros(text []byte) error {
	if at := bytes.IndexByte(text, 0); at >= 0 {
		return fmt.Errorf("line %d: %w: it has a zero byte, as UTF-16 does: save it as UTF-8", Line(text, at), ErrEncoding)
	}
	return nil
}
