package messages

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func TestPublish_namesAStepAfterLostMessages(t *testing.T) {
	for resume, want := range map[bool]string{true: "the same command again", false: "millrace consume s"} {
		p := publishRun{publishOptions: &publishOptions{name: "import", resume: resume}, stream: "s"}
		problem := terminal.Explain(p.explainFailure(t.Context(), client.ErrMessagesLost, publishResult{}))
		if !strings.Contains(strings.Join(problem.Try, "\n"), want) {
			t.Errorf("resume %t: got %q, want %q", resume, problem.Try, want)
		}
	}
}
