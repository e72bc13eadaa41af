package usertext

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"
)

var halfCharacters = map[string]int{
	`"a\u00e9\ufffd"`: -1, `"\ud83d\uDE00"`: -1, `"\\udcff"`: -1, `"\ud8`: -1, `\`: -1,
	`"\udcff"`: 1, `"\\\udcff"`: 3, `"\ud83d"`: 1, `"\ud83d\u0041"`: 1, `"\ude00\ud83d"`: 1, `"\ud83d\ude00\ude00"`: 13,
}

func TestHalfCharacter(t *testing.T) {
	for text, want := range halfCharacters {
		if got := HalfCharacter([]byte(text)); got != want {
			t.Errorf("%s: got %d, want %d", text, got, want)
		}
	}
}

// HalfCharacter finds something exactly if the decoder makes up a U+FFFD.
func FuzzHalfCharacter(f *testing.F) {
	for text := range halfCharacters {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var decoded string
		at := HalfCharacter([]byte(text))
		given := strings.ContainsRune(text, utf8.RuneError) || strings.Contains(strings.ToLower(text), "fffd")
		if !given && json.Unmarshal([]byte(text), &decoded) == nil && strings.ContainsRune(decoded, utf8.RuneError) != (at >= 0) {
			t.Errorf("%s decodes to %q, but the position is %d", text, decoded, at)
		}
	})
}
