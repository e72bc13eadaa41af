package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/node/config"
)

// No restart cures these, and the advised export must stay out of the reach of the cluster's clients.
func TestStartProblem_ofRemovedNodesAndOldCopies(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "/run/notify")
	c := config.Dev()
	c.DataDir = t.TempDir()
	for _, cause := range []error{cluster.ErrRemoved, cluster.ErrOldCopy} {
		p := terminal.Explain(startProblem(fmt.Errorf("open the metadata: %w", cause), c))
		if p.Code != exitBadSettings {
			t.Errorf("%v: exit code %d", cause, p.Code)
		}
		if slices.ContainsFunc(p.Try, func(line string) bool {
			return strings.Contains(line, "millrace server") && !strings.Contains(line, "--stream-addr localhost:0")
		}) {
			t.Errorf("%v: the advice serves the usual port: %q", cause, p.Try)
		}
	}
}
