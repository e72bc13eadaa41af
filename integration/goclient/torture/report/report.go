// Package report draws a torture run.
//
// It writes one HTML page that needs no other file. It judges nothing: the verdicts come from
// package check.
package report

import (
	"bytes"
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"os"
	"slices"
	"time"

	"github.com/millrace/millrace/integration/history"
)

// neighbours is the number of operations that are shown on each side of a finding.
const neighbours = 15

//go:embed report.html
var source string

var layout = template.Must(template.New("").Funcs(template.FuncMap{
	"seconds": func(d time.Duration) string { return fmt.Sprintf("%.3f s", d.Seconds()) },
}).Parse(source))

type page struct {
	*history.History
	Timeline timeline
	Verdicts []history.CheckResult
	Findings []finding
}

type finding struct {
	history.Finding
	Around []*history.Op
}

// Write writes the report of a run to a file.
func Write(path string, h *history.History, verdicts []history.CheckResult) error {
	p := page{History: h, Timeline: newTimeline(h), Verdicts: verdicts}
	byEnd := slices.SortedFunc(slices.Values(h.Ops), func(a, b *history.Op) int { return cmp.Compare(a.End, b.End) })
	for _, v := range verdicts {
		for _, f := range v.Findings {
			at, _ := slices.BinarySearchFunc(byEnd, f.At, func(o *history.Op, t time.Duration) int { return cmp.Compare(o.End, t) })
			p.Findings = append(p.Findings, finding{f, byEnd[max(at-neighbours, 0):min(at+neighbours, len(byEnd))]})
		}
	}
	var text bytes.Buffer
	if err := layout.Execute(&text, p); err != nil {
		return err
	}
	return os.WriteFile(path, text.Bytes(), 0o644)
}
