package shell

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// IsControl reports whether r controls the terminal or the text direction instead of being shown.
func IsControl(r rune) bool {
	return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) || r == '\u2028' || r == '\u2029'
}

// Visible returns a name for display. Clients may put any bytes in a name. If a terminal can't show
// them, it uses the shell's $'\377' notation, which users can paste as an argument. Different
// names never give the same result.
func Visible(name string) string {
	if utf8.ValidString(name) && !strings.ContainsFunc(name, IsControl) && !strings.HasPrefix(name, "$'") {
		return name
	}
	var quoted strings.Builder
	for len(name) > 0 {
		r, n := utf8.DecodeRuneInString(name)
		switch {
		case r == '\'' || r == '\\':
			quoted.WriteString(`\` + name[:n])
		case IsControl(r) || r == utf8.RuneError && n == 1:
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

// Words joins values, and quotes each if needed, so that a shell reads it as one argument.
func Words(values ...any) string {
	words := make([]string, len(values))
	for i, value := range values {
		words[i] = word(fmt.Sprint(value))
	}
	return strings.Join(words, " ")
}

func word(name string) string {
	if quoted := Visible(name); quoted != name {
		return quoted
	}
	special := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_./:,@%+=", r)
	}
	if name != "" && name[0] != '=' && !strings.ContainsFunc(name, special) { // zsh expands a leading =
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}
