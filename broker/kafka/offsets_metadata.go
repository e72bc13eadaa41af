package kafka

import (
	"strings"
	"unicode/utf8"
)

// asJavaText replaces the bytes that are not UTF-8, as Kafka does with a commit's metadata. Lag tools decode it strictly.
//
// Java writes one replacement character for each bad byte, but only one for a sequence that is cut short or encodes a surrogate.
func asJavaText(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	var text strings.Builder
	for s != "" {
		r, length := utf8.DecodeRuneInString(s)
		if r == utf8.RuneError && length == 1 {
			length = malformedLength(s)
		}
		text.WriteRune(r)
		s = s[length:]
	}
	return text.String()
}

// malformedLength returns how many of the first bytes become one replacement character.
func malformedLength(s string) int {
	const surrogateLead = 0xed
	length := 1
	for length < min(len(s), 3) && !utf8.RuneStart(s[length]) {
		if isPrefix := !utf8.FullRuneInString(s[:length+1]); !isPrefix && s[0] != surrogateLead {
			break
		}
		length++
	}
	return length
}
