package messages

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/usertext"
)

const inputBufferBytes = 64 << 10

// errZeroByte stops UTF-16 without a mark, whose lines would be cut in the middle of a character.
var errZeroByte = errors.New("it has a zero byte, as UTF-16 does: save the input as UTF-8; for binary data, use --raw, or --json with body_base64")

// A lineReader splits the input of publish into the bodies of messages.
type lineReader struct {
	in     *bufio.Reader
	raw    bool      // no byte is converted
	json   bool      // the caller refuses a line that is not UTF-8, so it needs no note
	notes  io.Writer // gets one note, on the first odd line; nil after that
	number uint64    // of the last line
	line   []byte
}

func newLineReader(in io.Reader, raw bool, notes io.Writer) *lineReader {
	if !raw {
		in = usertext.NewReader(bufio.NewReaderSize(in, inputBufferBytes))
	}
	return &lineReader{in: bufio.NewReaderSize(in, inputBufferBytes), raw: raw, notes: notes}
}

// drained reports whether the next line needs a read, which may wait.
func (r *lineReader) drained() bool { return r.in.Buffered() == 0 }

// next returns a line without its ending, valid until the next call. After the last it returns io.EOF.
func (r *lineReader) next() ([]byte, error) {
	if err := r.read(); err != nil {
		return nil, err
	}
	r.number++
	if len(r.line) > frameMax { // the line is truncated, so it must stay too long to be sent
		return r.line, nil
	}
	line := bytes.TrimSuffix(r.line, []byte{'\n'})
	if r.raw {
		return line, nil
	}
	if bytes.IndexByte(line, 0) >= 0 {
		return nil, errZeroByte
	}
	line = bytes.TrimSuffix(line, []byte{'\r'})
	line = bytes.TrimPrefix(line, []byte(usertext.ByteOrderMark)) // cat joins files with their marks
	r.noteOdd(line)
	return line, nil
}

// read takes a line with its ending, which the last line may lack. It stops once the line is longer
// than any frame.
func (r *lineReader) read() error {
	r.line = r.line[:0]
	for {
		part, err := r.in.ReadSlice('\n')
		r.line = append(r.line, part...)
		switch {
		case len(r.line) > frameMax, errors.Is(err, io.EOF) && len(r.line) > 0:
			return nil
		case !errors.Is(err, bufio.ErrBufferFull):
			return err
		}
	}
}

// noteOdd warns of a line that may not be what the user means. A body can hold any bytes, so the
// line is sent all the same.
func (r *lineReader) noteOdd(line []byte) {
	var odd string
	switch {
	case r.notes == nil:
		return
	case !r.json && !utf8.Valid(line):
		odd = "is not UTF-8, and is sent as it is; iconv -f WINDOWS-1252 -t UTF-8 converts a file from Windows"
	case bytes.Contains(line, []byte(string(utf8.RuneError))):
		odd = "has U+FFFD, which replaces a damaged character, such as half of one in UTF-16"
	case bytes.IndexByte(line, '\r') >= 0:
		odd = `has a CR without LF, which ends no line; tr '\r' '\n' converts such a file`
	default:
		return
	}
	fmt.Fprintf(r.notes, "note: line %d %s\n", r.number, odd)
	r.notes = nil
}
