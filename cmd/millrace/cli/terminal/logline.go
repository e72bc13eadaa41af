package terminal

import (
	"bytes"
	"io"
)

// LogLines keeps each log entry on one line. hclog prints a multi-line value on several lines, so a
// client could otherwise forge entries with a name:
//
//	… [INFO]  millrace: stream created:
//	  stream=
//	  | orders
//	  | 2026-12-21T08:00:00.000Z [ERROR] …
//	   vhost=/
type LogLines struct{ To io.Writer }

var (
	keyPrefix   = []byte("  ")
	valuePrefix = []byte("  | ")
)

// Write takes one entry, as hclog writes it.
func (l LogLines) Write(entry []byte) (int, error) {
	if _, err := l.To.Write(oneLine(entry)); err != nil {
		return 0, err
	}
	return len(entry), nil
}

// oneLine joins the lines of an entry and quotes its multi-line values.
func oneLine(entry []byte) []byte {
	lines := bytes.Split(bytes.TrimSuffix(entry, []byte("\n")), []byte("\n"))
	if len(lines) == 1 {
		return entry
	}
	out := bytes.Clone(lines[0])
	quoted := false // inside a value
	values := 0     // that value's lines so far
	for i, line := range lines[1:] {
		value, isValue := bytes.CutPrefix(line, valuePrefix)
		key, isKey := bytes.CutPrefix(line, keyPrefix)
		begins := i+2 < len(lines) && bytes.HasPrefix(lines[i+2], valuePrefix)
		switch {
		case quoted && isValue:
			values++
			if values > 1 {
				out = append(out, `\n`...)
			}
			out = append(out, bytes.ReplaceAll(value, []byte(`"`), []byte(`\"`))...)
		case isKey && begins && bytes.HasSuffix(key, []byte("=")):
			out = append(endQuote(out, quoted), ' ')
			out = append(append(out, bytes.TrimSpace(key)...), '"')
			quoted = true
			values = 0
		case quoted:
			out = endQuote(out, quoted)
			if rest := bytes.TrimSpace(line); len(rest) > 0 {
				out = append(append(out, ' '), rest...)
			}
			quoted = false
		default:
			out = append(append(out, `\n`...), line...)
		}
	}
	return append(endQuote(out, quoted), '\n')
}

func endQuote(out []byte, quoted bool) []byte {
	if quoted {
		out = append(out, '"')
	}
	return out
}
