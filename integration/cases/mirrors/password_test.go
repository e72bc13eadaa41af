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

// A standby that was founded with a password gets all users of its source but guest/guest, and can still take over.
func TestFeed_createsNoGuest(t *testing.T) {
	t.Parallel()
	const login = "MILLRACE_BOOTSTRAP__ADMIN_PASSWORD=first"
	a := rig.Site{T: t, Node: harness.Start(t)}
	b := rig.Site{T: t, Node: harness.Start(t, login)}
	addUser(a, "mover", rig.SourcePassword, "administrator")
	a.Run("stream create orders")
	a.Run("user add app")
	a.Run("permission set app --read .*")
	b.Run(login+" mirror create dr --all", from(a))
	rig.Eventually(t, "the feed copies the users", func() bool { return strings.Contains(b.Run(login+" permission list"), "app") })
	if status := b.Run(login + " mirror status"); strings.Contains(status, "guest") {
		t.Errorf("the status misses guest:\n%s", status)
	}
	b.Expect(0, "guest has the password guest, so it is not copied", login+" mirror switch dr")
	if users := b.Run(login + " user list -o name"); users != "admin\napp\nmover\n" {
		t.Errorf("R7: the users are %q", users)
	}
}
