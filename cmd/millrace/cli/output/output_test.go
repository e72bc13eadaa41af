package output

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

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

// Clients choose names, such as the id of a Kafka group. YAML forbids or folds some characters that JSON leaves as they are.
func TestPrintOne_keepsAnyText(t *testing.T) {
	for _, text := range []string{"a\x7fb", "a\u0080b", "a\u0085b", "a\u009fb", "a\ufffeb", "a\x00\x1bb", "a\nb", "true", "12", strings.Repeat("k", 1100)} {
		value := map[string]string{text: text}
		var asCSV, asYAML bytes.Buffer
		if err := PrintOne(&asCSV, "csv", value, nil); err != nil {
			t.Errorf("%.20q as CSV: %v", text, err)
		} else if lines, err := csv.NewReader(&asCSV).ReadAll(); err != nil || !slices.Equal(lines[1], []string{text, text}) {
			t.Errorf("%.20q is read from CSV as %.20q (%v)", text, lines, err)
		}
		var back map[string]string
		if err := PrintOne(&asYAML, "yaml", value, nil); err != nil {
			t.Errorf("%.20q as YAML: %v", text, err)
		} else if err := yaml.Unmarshal(asYAML.Bytes(), &back); err != nil || !maps.Equal(back, value) {
			t.Errorf("%.20q is read from YAML as %.20q (%v)", text, back, err)
		}
	}
}

func TestPrintOne_keepsOrderAndTypes(t *testing.T) {
	value := json.RawMessage(`{"z":18446744073709551615,"a":[1e+21,-0.5,true,null,"7",""],"inner":{"list":[],"object":{}}}`)
	for format, want := range map[string]string{
		"yaml": "z: 18446744073709551615\na:\n  - 1e+21\n  - -0.5\n  - true\n  - null\n  - \"7\"\n  - \"\"\ninner:\n  list: []\n  object: {}\n",
		"csv":  "field,value\nz,18446744073709551615\na.0,1e+21\na.1,-0.5\na.2,true\na.3,null\na.4,7\na.5,\n",
	} {
		var got strings.Builder
		if err := PrintOne(&got, format, value, nil); err != nil || got.String() != want {
			t.Errorf("%s is %q (%v), want %q", format, got.String(), err, want)
		}
	}
}
