package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// checkedRun matches a run in a script that is followed by a check of its standard output, or a
// call of prints in integration/cases/operations/outputs_test.go.
var checkedRun = regexp.MustCompile(`(?m)^(?:exec|exits \d+) (millrace .*)\n(?:(?:stderr|! std\w+) .*\n)*(?:cmp\w* )?stdout |^\tprints\w*\([^"]*"(millrace [^"]*)`)

// TestEveryCommandHasAnOutputTest fails for a command whose output no test checks. A check of its
// help or of an error message does not count.
func TestEveryCommandHasAnOutputTest(t *testing.T) {
	scripts, err := filepath.Glob("../testdata/script/*.txtar")
	if err != nil {
		t.Fatal(err)
	}
	var runs []string
	for _, path := range append(scripts, "../../../integration/cases/operations/outputs_test.go") {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, run := range checkedRun.FindAllStringSubmatch(string(text), -1) {
			if !strings.Contains(run[1], "--help") {
				runs = append(runs, run[1]+run[2]+" ")
			}
		}
	}
	for _, c := range commandsOf(newRoot(&terminal.Terminal{Getenv: func(string) string { return "" }})) {
		if !slices.ContainsFunc(runs, func(run string) bool { return strings.HasPrefix(run, c.CommandPath()+" ") }) {
			t.Errorf("nothing checks the output of %s: add it to cmd/millrace/testdata/script or integration/cases/operations/outputs_test.go", c.CommandPath())
		}
	}
}
