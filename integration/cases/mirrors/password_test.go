//go:build cases

package mirrors

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A failback spares the user who runs it, so it revives a password that the other site has changed. Both commands say so.
func TestFailback_namesItsCallersPassword(t *testing.T) {
	t.Parallel()
	a, b := rig.Site{T: t, Node: harness.Start(t)}, rig.Site{T: t, Node: harness.Start(t)}
	addUser(b, "mover", rig.SourcePassword, "administrator")
	addUser(b, "ops", "changed", "administrator")
	addUser(a, "ops", "ops", "administrator")
	b.Run("stream create orders")
	const (
		note  = "keeps its password here"
		asOps = "MILLRACE_USER=ops MILLRACE_PASSWORD=ops "
	)
	preview := a.Node.Run(t, "MILLRACE_FROM_PASSWORD="+rig.SourcePassword, "mirror", "create", "back", "--all", "--replace", "--dry-run", from(b))
	if preview.Code != 0 || strings.Contains(preview.Text(), note) {
		t.Errorf("guest has the same password on both sites: %v", preview)
	}
	a.Expect(0, note, asOps+"mirror create back --all --replace --dry-run", from(b))
	a.Expect(0, note, asOps+"mirror create back --all --replace", from(b))
	a.Expect(0, note, asOps+"mirror switch back")
}
