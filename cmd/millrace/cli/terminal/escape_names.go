package terminal

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Quote returns a name for display. Clients may put any bytes in a name. If a terminal can't show
// them, Quote uses the shell's $'\377' notation, which users can paste as an argument. Different
// names never give the same result.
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

// ShellWord quotes a name, if needed, so that a shell reads it as one argument.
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
