package report

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/history"
)

func TestWrite(t *testing.T) {
	const s = time.Second
	ten := []history.Span{{Count: 10}}
	h := &history.History{
		Ops: []*history.Op{
			{Kind: history.Publish, Result: history.OK, End: s / 10, Messages: ten},
			{Kind: history.Publish, Result: history.Unknown, End: s, Messages: ten, Error: "<b>broken"},
		},
		Run: history.Run{Operator: true},
		Commands: []*history.Command{
			{Name: "stream trim", Result: history.OK, Changed: true}, {Name: "stream trim", Result: history.OK}, {Name: "stream trim", Result: history.Fail},
		},
		Faults:  []*history.Fault{{Kind: "kill", Effect: history.Down, Nodes: []string{"n1"}, Start: s / 2, End: s}},
		Leaders: []*history.Leader{{Node: "n2", Epoch: 2}, {At: s / 2, Node: "n1", Epoch: 1}, {At: s, Node: "n2", Epoch: 2}},
	}
	path := filepath.Join(t.TempDir(), "report.html")
	if err := Write(path, h, []history.CheckResult{{Findings: []history.Finding{{Checker: "V14", At: s, HTML: "<script>"}}}}); err != nil {
		t.Fatal(err)
	}
	text, _ := os.ReadFile(path)
	for what, want := range map[string]string{
		"verdict":           ">failed</a>",
		"rate":              `d="M0 100V0H50V100H100V100"`,
		"latency":           `d="M0 40H50"`,
		"leader":            `class="n2" style="left: 0%; right: calc(100% - 50%)"`,
		"fault":             `class="down" style="left: 25%; right: calc(100% - 50%)"`,
		"nearby operations": "&lt;b&gt;broken",
		"commands":          "<td>stream trim<td>3<td>1<td>0<td>1",
		"diagram":           `srcdoc="&lt;script&gt;"`,
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("%s: the page lacks %s", what, want)
		}
	}
}
