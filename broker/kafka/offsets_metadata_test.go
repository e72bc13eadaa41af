package kafka

import (
	"encoding/hex"
	"strings"
	"testing"
)

// The results are those of Java's new String(bytes, UTF_8), with ? for the replacement character.
func TestAsJavaText(t *testing.T) {
	for input, want := range map[string]string{
		"ff": "?", "fffe": "??", "61c3": "a?", "e282": "?", "e28261": "?a", "f09f98": "?", "f09f9861": "?a", "eda080": "?", "eda0": "?",
		"eda061": "?a", "c080": "??", "e08080": "???", "e080": "??", "f4908080": "????", "f0808080": "????", "f8888080": "????",
		"80": "?", "efbfbd": "?", "c3a9ff": "é?",
	} {
		raw, _ := hex.DecodeString(input)
		if got := asJavaText(string(raw)); got != strings.ReplaceAll(want, "?", "\ufffd") {
			t.Errorf("%s becomes %q, want %q", input, got, want)
		}
	}
}
