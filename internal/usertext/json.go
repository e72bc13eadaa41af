package usertext

import (
	"bytes"
	"strconv"
	"unicode"
	"unicode/utf16"
)

// HalfCharacter returns the position of the first escape in JSON that is half of a UTF-16 pair,
// or −1. Python writes a byte that is not UTF-8 in this way. Go's decoder turns each such escape
// into U+FFFD, so different names would become one.
func HalfCharacter(text []byte) int {
	const escapeBytes = len(`\u0000`)
	escaped := func(at int) rune {
		if at+escapeBytes > len(text) || !bytes.HasPrefix(text[at:], []byte(`\u`)) {
			return 0
		}
		unit, _ := strconv.ParseUint(string(text[at+2:at+escapeBytes]), 16, 16) // the decoder refuses other digits
		return rune(unit)
	}
	for at := 0; at < len(text); at++ {
		if text[at] != '\\' {
			continue
		}
		if unit := escaped(at); utf16.IsSurrogate(unit) {
			if utf16.DecodeRune(unit, escaped(at+escapeBytes)) == unicode.ReplacementChar {
				return at
			}
			at += escapeBytes
		}
		at++ // the next byte may be a backslash that starts nothing
	}
	return -1
}
