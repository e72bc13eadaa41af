package usertext

import (
	"bytes"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// NewReader drops a byte-order mark at the start, and converts the text to UTF-8 if the mark is that of
// UTF-16. Half of a UTF-16 character becomes U+FFFD. Other input passes unchanged, unless OtherFormat
// names it. The reader never holds a complete line back, so r may be a pipe that stays open.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(r, &decoder{Transformer: unicode.BOMOverride(transform.Nop)})
}

// A decoder lets OtherFormat see the first bytes.
type decoder struct {
	transform.Transformer
	started bool
}

func (d *decoder) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, _ error) {
	if !d.started {
		if len(src) < signatureBytesMax && !atEOF && !bytes.ContainsRune(src, '\n') {
			return 0, 0, transform.ErrShortSrc
		}
		if err := OtherFormat(src); err != nil {
			return 0, 0, err
		}
		d.started = true
		atEOF = atEOF || len(src) < len(ByteOrderMark) // or BOMOverride would hold a short line back
	}
	return d.Transformer.Transform(dst, src, atEOF)
}
