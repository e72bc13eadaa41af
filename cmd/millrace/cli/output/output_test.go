package output

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// Escaping for a terminal does not change the meaning of JSON.
func TestScreen_json(t *testing.T) {
	const name = "\x1b\u009b31m\u202e\x7f\n"
	var shown bytes.Buffer
	if err := PrintJSON(&terminal.EscapingWriter{To: &shown}, name); err != nil {
		t.Fatal(err)
	}
	var back string
	if err := json.Unmarshal(shown.Bytes(), &back); err != nil || back != name {
		t.Errorf("%s is read as %q (%v), want %q", shown.Bytes(), back, err, name)
	}
}

func TestInert(t *testing.T) {
	for _, text := range []string{"", "a", "a=1", "-1", "+1.5", "-.5", "-1e-7", "1-2", "'=1", "2026-12-21"} {
		if got := escapeFormula(text); got != text {
			t.Errorf("%q is %q, want it as it is", text, got)
		}
	}
	for _, text := range []string{"=1+1", "+cmd|' /C calc'!A0", "-1+2", "@SUM(1)", "\t=1", "\r=1", "\n=1", "-", "--1", "＝1", "-0x1", "+Inf"} {
		if got := escapeFormula(text); got != "'"+text {
			t.Errorf("%q is %q, which a spreadsheet may run", text, got)
		}
	}
}

func TestListing_nameIsOneLine(t *testing.T) {
	l := NewListing(Left("REFERENCE"))
	l.Add(nil, "billing\nforged")
	l.Add(nil, `$'\377'`) // the caller has quoted it
	var text strings.Builder
	if err := l.Print(&text, "name"); err != nil || text.String() != `$'billing\012forged'`+"\n"+`$'\377'`+"\n" {
		t.Errorf("got %q (%v)", text.String(), err)
	}
}
