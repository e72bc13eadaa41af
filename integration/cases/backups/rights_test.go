//go:build cases

package backups

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
)

// withUsers returns a cluster and its backup, which has the administrator eve, and ada with a permission.
func withUsers(t *testing.T) (operator, string) {
	o, folder := withOrders(t, 4, 100)
	for _, line := range []string{"stream create other", "user add eve --tags administrator", "user add ada", "permission set ada --read .*", "backup " + folder} {
		o.run(line)
	}
	return o, folder
}

func (o operator) wantRights(users string, adaMayRead bool) {
	o.t.Helper()
	same(o.t, "R7: the users", strings.Join(strings.Fields(o.run("user list -o name")), " "), users)
	same(o.t, "R7: whether ada has a permission", strings.Contains(o.run("permission list -o csv"), "ada"), adaMayRead)
}

func TestRestore_revivesNoRights(t *testing.T) {
	o, folder := withUsers(t)
	for _, line := range []string{"user delete eve --yes", "permission clear ada", "user add newcomer", "stream delete orders --yes"} {
		o.run(line)
	}
	o.expect(terminal.Degraded, `left out, with their permissions: "eve" (administrator)`, "restore --skip-existing --dry-run", folder)
	o.expect(terminal.Degraded, `permission of the user "ada" in "/" is left out`, "restore --skip-existing", folder)
	o.run("stream describe orders")
	o.expect(terminal.Degraded, `"withheld"`, "restore --skip-existing -o json", folder)
	o.expect(terminal.Degraded, "--accept rights", "restore --only-vhost / --into-vhost copy", folder)
	o.run("restore --skip-existing --skip-users", folder)
	o.run("restore --only orders --as old", folder)
	o.wantRights("ada guest newcomer", false)

	o.expect(0, `--skip-users: "eve" (administrator)`, "restore --skip-existing --accept rights --dry-run", folder)
	o.expect(0, `"ada" gets its saved permission in "/"`, "restore --skip-existing --accept rights", folder)
	o.wantRights("ada eve guest newcomer", true)
	o.expect(0, `millrace user delete: "newcomer"`, "restore --skip-existing", folder)
}

// The cluster has one user and no streams, like a new one.
func TestRestore_revivesNoIntruder(t *testing.T) {
	o, folder := withUsers(t)
	for _, line := range []string{"stream delete orders --yes", "stream delete other --yes", "user delete ada --yes", "user delete eve --yes"} {
		o.run(line)
	}
	o.expect(terminal.Degraded, `"eve" (administrator)`, "restore", folder)
	o.run("stream describe orders")
	o.wantRights("guest", false)
}

func TestRestore_revivesNoUserThatIsDeletedMeanwhile(t *testing.T) {
	o, folder := withUsers(t)
	o.run("stream delete orders --yes")
	c, release := o.holdAt("begin", 1, "restore --skip-existing", folder)
	o.run("user delete eve --yes")
	o.run("permission clear ada")
	release()
	c.Finish().Want(0)
	o.wantRights("ada guest", false)
}

func TestRestore_givesANewClusterAllRights(t *testing.T) {
	_, folder := withUsers(t)
	o := operator{t, harness.Start(t)}
	o.killAt("finish", 1, "restore", folder)
	o.run("restore", folder)
	o.wantRights("ada eve guest", true)

	// The cluster is no longer new, although it has one user again, and only the backup's streams.
	for _, line := range []string{"user delete eve --yes", "user delete ada --yes", "stream delete orders --yes"} {
		o.run(line)
	}
	o.expect(terminal.Degraded, "--accept rights", "restore", folder)
	o.wantRights("guest", false)
}

func TestRestore_andImport_createNoGuest(t *testing.T) {
	source, folder := withUsers(t)
	file := filepath.Join(t.TempDir(), "definitions.json")
	source.run("export definitions", file)
	const login = "MILLRACE_BOOTSTRAP__ADMIN_PASSWORD=first "
	for _, line := range []string{"restore " + folder, "import definitions " + file, "user import " + file} {
		o := operator{t, harness.Start(t, strings.TrimSpace(login))}
		o.expect(0, "its password is guest", login+line)
		same(t, "R7: the users after "+line, o.run(login+"user list -o name"), "ada\nadmin\neve\n")
	}
}
