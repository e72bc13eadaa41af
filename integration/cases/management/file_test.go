//go:build cases

package management

import (
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A stream that keeps less than definitions.file asks for is named, and holds up no restart.
func TestDefinitionsFile_statusNamesAShorterRetention(t *testing.T) {
	t.Parallel()
	file := rig.WriteFile(t, "definitions.json", `{"queues": [{"name": "audit", "type": "stream", "arguments": {"x-max-age": "365D"}}]}`)
	n := harness.Start(t, "--definitions-file", file)
	rig.WantCommand(t, n, "stream retention audit --set max-age=7D --yes", 0, "")
	r := rig.AwaitProblem(t, n, "retention_below_file")
	rig.WantCommand(t, n, "status", 0, `"audit" in "/" has max-age 7D set on the stream (the file asks for 365D)`)
	r.Run("import definitions "+file+" --dry-run", "")
	rig.WantCommand(t, n, "stream retention audit --set max-age=365D --yes", 0, "")
	r.Ends()
}
