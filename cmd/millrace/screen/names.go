package screen

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Names are users' own text, and clients may choose any bytes for a reference. Where a
// terminal can't show a name, tables and messages have it as the shell writes it,
// $'\377', so that it can be pasted as an argument. Programs get the bytes as they are.

// shown is a name as a person reads it. No two names are shown alike.
func Quote(name string) string {
	if utf8.ValidString(name) && !strings.ContainsFunc(name, isControl) && !strings.HasPrefix(name, "$'") {
		return name
	}
	var quoted strings.Builder
	for len(name) > 0 {
		r, n := utf8.DecodeRuneInString(name)
		switch {
		case r == '\'' || r == '\\':
			quoted.WriteString(`\` + name[:n])
		case isControl(r) || r == utf8.RuneError && n == 1:
			for _, b := range []byte(name[:n]) {
				fmt.Fprintf(&quoted, `\%03o`, b)
			}
		default:
			quoted.WriteString(name[:n])
		}
		name = name[n:]
	}
	return "$'" + quoted.String() + "'"
}

// ShellWord is a name as the shell takes it for one word.
func ShellWord(name string) string {
	if quoted := Quote(name); quoted != name {
		return quoted
	}
	special := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_./:,@%+=", r)
	}
	if name != "" && !strings.ContainsFunc(name, special) {
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}
