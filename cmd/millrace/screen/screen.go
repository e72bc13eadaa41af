package screen

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"sync"
	"unicode"
	"unicode/utf8"
)

// Clients choose the names of connections, publishers, readers and streams, and what
// messages hold. A terminal obeys some characters instead of showing them: they clear
// it, change its title, or write over what stands there. So nothing reaches a
// terminal as a command that isn't ours.

// obeyed tells whether a terminal obeys the character, or its order of right-to-left
// text does, instead of showing it.
func isControl(r rune) bool {
	return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) || r == '\u2028' || r == '\u2029'
}

// short are the escapes that are shorter than their number.
var short = map[rune]string{'\n': `\n`, '\r': `\r`, '\t': `\t`}

// Escape appends text to into, with an escape for each character that is obeyed, but
// for those to keep, and for each byte that is not UTF-8. JSON has the same escapes, so that
// it stays JSON.
func Escape(into, text []byte, keep ...rune) []byte {
	for len(text) > 0 {
		r, n := utf8.DecodeRune(text)
		switch {
		case r == utf8.RuneError && n == 1:
			into = fmt.Appendf(into, `\x%02x`, text[0])
		case !isControl(r) || slices.Contains(keep, r):
			into = append(into, text[:n]...)
		case short[r] != "":
			into = append(into, short[r]...)
		default:
			into = fmt.Appendf(into, `\u%04x`, r)
		}
		text = text[n:]
	}
	return into
}

// A Writer writes to people. It escapes all that a terminal would obey, but for the ends
// of lines and tabs. One value may be used by several goroutines.
type Writer struct {
	To   io.Writer
	mu   sync.Mutex
	half []byte // of a character whose other half is in the next Write
}

func (s *Writer) Write(text []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := append(s.half, text...)
	whole := len(all)
	for i := 1; i < utf8.UTFMax && i <= len(all); i++ {
		if last := all[len(all)-i:]; utf8.RuneStart(last[0]) {
			if !utf8.FullRune(last) {
				whole -= i
			}
			break
		}
	}
	plain := Escape(make([]byte, 0, whole), all[:whole], '\n', '\t')
	s.half = bytes.Clone(all[whole:])
	if _, err := s.To.Write(plain); err != nil {
		return 0, err
	}
	return len(text), nil
}

// A quotedArg is text in a message, most often a name. %q quotes it as ever; other verbs
// show it as shown does.
type quotedArg string

// A Paragraph is text of several lines in a message. The names in it are shown already.
type Paragraph string

// Format implements fmt.Formatter.
func (p quotedArg) Format(f fmt.State, verb rune) {
	text := string(p)
	if verb != 'q' {
		text = Quote(text)
	}
	fmt.Fprintf(f, fmt.FormatString(f, verb), text)
}

// Sprintf is fmt.Sprintf for text that people read: a name with a line end in it stays
// on its line.
func Sprintf(format string, args ...any) string {
	return fmt.Sprintf(format, QuoteArgs(args)...)
}

// Fprintf writes a sentence.
func Fprintf(w io.Writer, format string, args ...any) (int, error) {
	return fmt.Fprintf(w, format, QuoteArgs(args)...)
}

func QuoteArgs(args []any) []any {
	args = slices.Clone(args)
	for i, arg := range args {
		if text, ok := arg.(string); ok {
			args[i] = quotedArg(text)
		}
	}
	return args
}
