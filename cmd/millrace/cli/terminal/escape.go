package terminal

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"sync"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/shell"
)

// This file shows text from clients safely.
//
// Clients choose names and message bodies. Control characters in them could clear a terminal,
// change its title or overwrite earlier output. shell.Visible makes one name safe, EscapingWriter escapes a whole
// output stream, and LogLines keeps a name from forging log entries.

// short holds the characters that have a two-character escape.
var short = map[rune]string{'\n': `\n`, '\r': `\r`, '\t': `\t`}

// Escape appends text to into. It escapes invalid UTF-8 and all control characters except those in
// keep. It uses JSON's escapes for the latter, so valid JSON stays valid.
func Escape(into, text []byte, keep ...rune) []byte {
	for len(text) > 0 {
		r, n := utf8.DecodeRune(text)
		switch {
		case r == utf8.RuneError && n == 1:
			into = fmt.Appendf(into, `\x%02x`, text[0])
		case !shell.IsControl(r) || slices.Contains(keep, r):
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

// An EscapingWriter escapes all control characters except newline and tab. It is safe for concurrent use.
type EscapingWriter struct {
	To      io.Writer
	Columns int // the width of the terminal, or 0
	mu      sync.Mutex
	partial []byte // an incomplete character that the next Write completes
}

func (s *EscapingWriter) Write(text []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := append(s.partial, text...)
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
	s.partial = bytes.Clone(all[whole:])
	if _, err := s.To.Write(plain); err != nil {
		return 0, err
	}
	return len(text), nil
}

// A quotedArg is a string argument, usually a name. Every verb except %q passes it through shell.Visible.
type quotedArg string

// A Paragraph is a multi-line argument that is not quoted. The caller must quote the names in it.
type Paragraph string

// Format implements fmt.Formatter.
func (p quotedArg) Format(f fmt.State, verb rune) {
	text := string(p)
	if verb != 'q' {
		text = shell.Visible(text)
	}
	fmt.Fprintf(f, fmt.FormatString(f, verb), text)
}

// Sprintf is fmt.Sprintf with string arguments passed through shell.Visible.
func Sprintf(format string, args ...any) string {
	return fmt.Sprintf(format, quoteArgs(args)...)
}

// Fprintf is fmt.Fprintf with string arguments passed through shell.Visible.
func Fprintf(w io.Writer, format string, args ...any) (int, error) {
	return fmt.Fprintf(w, format, quoteArgs(args)...)
}

// quoteArgs wraps the strings in args so that package fmt passes them through shell.Visible.
func quoteArgs(args []any) []any {
	args = slices.Clone(args)
	for i, arg := range args {
		if text, ok := arg.(string); ok {
			args[i] = quotedArg(text)
		}
	}
	return args
}
