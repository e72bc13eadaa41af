//go:build cases

package backups

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
)

// A super stream that lacks a partition would route hashed keys to other partitions.
func TestBackup_savesNoPartOfASuperStream(t *testing.T) {
	o, folder := withOrders(t, 0, 0)
	for _, super := range []string{"gone", "smaller"} {
		o.run("super create --partitions 2", super)
		o.fill(super+"-1", 1, 100)
	}
	reached, release := make(chan struct{}, 2), make(chan struct{})
	command := start(t, o.proxy("chunks", func(int) {
		reached <- struct{}{}
		select {
		case <-release:
		case <-t.Context().Done():
		}
	}), "backup -o json", folder)
	select {
	case <-reached:
	case <-command.Exited():
		t.Fatal(command.Err())
	}
	o.run("super delete gone --yes")
	o.run("stream delete smaller-1 --yes")
	close(release)
	reportOf(t, command)
	o.run("restore --only-vhost / --into-vhost new --accept rights", folder)
	same(t, "super streams", o.run("super list --vhost new -o name"), "smaller\n")
}

func TestRestore_skipsAnExistingSuperStream(t *testing.T) {
	o, folder := withOrders(t, 1, 100)
	o.run("super create sales --partitions 2")
	o.run("backup", folder)
	o.run("stream delete sales-0 --yes")
	o.run("restore --only sales --skip-existing", folder)
	same(t, "partitions", o.run("super describe sales -o name"), "sales-0\nsales-1\n")

	o.run("super delete sales --yes")
	o.run("super create sales --binding-keys eu")
	o.run("stream delete orders --yes")
	o.expect(0, "other partitions", "restore --skip-existing", folder)
	same(t, "partitions", o.run("super describe sales -o name"), "sales-eu\n")
	same(t, "V15: sequence", o.sequence("orders"), 1)
}

func TestRestore_skipsDamagedFiles(t *testing.T) {
	o, folder := withOrders(t, 1, 100)
	o.run("super create sales --partitions 4")
	o.run("user add ada")
	files, err := filepath.Glob(filepath.Join(o.report("backup", folder).Backup, "sales*"))
	harness.Must(t, err)
	harness.Must(t, os.Truncate(files[0], 20))
	harness.Must(t, os.Rename(files[1], files[2])) // one is missing, and one is another stream's
	o.run("user delete ada --yes")
	o.run("super delete sales --yes")
	o.run("stream delete orders --yes")
	o.expect(terminal.Degraded, files[0]+", byte ", "restore --skip-damaged --accept rights", folder)
	same(t, "streams", o.run("stream list -o name"), "orders\nsales-3\n")
	same(t, "super streams", o.run("super list -o name"), "")
	same(t, "the user is back", strings.Contains(o.run("user list"), "ada"), true)
}

// An application that logs in early would route over the partitions that are bound so far.
func TestRestore_bindsPartitionsBeforeUsersReturn(t *testing.T) {
	o, folder := withOrders(t, 0, 0)
	o.run("super create sales --partitions 2")
	o.run("user add ada")
	o.run("backup", folder)
	o.run("user delete ada --yes")
	o.run("super delete sales --yes")
	o.run("restore --skip-existing --accept rights", folder)
	_, restore, _ := strings.Cut(o.run("events"), "deleted super stream")
	earlier, later, found := strings.Cut(restore, "created user “ada”")
	same(t, "the user is back", found, true)
	same(t, "bindings before the user", strings.Count(earlier, "added a binding"), 2)
	same(t, "bindings after the user", strings.Count(later, "added a binding"), 0)
}

// A second restore does not roll a stream back, so its summary must not claim that.
func TestRestore_countsOnlyWhatItCopies(t *testing.T) {
	o, folder := withOrders(t, 1, 100)
	o.run("backup", folder)
	o.run("stream delete orders --yes")
	o.expect(0, "restored 1 stream,", "restore", folder)
	out := o.expect(0, "restored 0 streams, 0 messages", "restore", folder)
	same(t, "the summary names it", strings.Contains(out, "1 stream had been restored before"), true)
}
