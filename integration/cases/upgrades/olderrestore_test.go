//go:build cases

package upgrades

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/millrace/millrace/bucket"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Release 0.2 knows no policies, and would restore a backup without them in silence.
func TestBackup_release02RestoresAllOrRefuses(t *testing.T) {
	t.Parallel()
	release := harness.Releases[1]
	n, old := harness.Start(t), release.Start(t)
	run := func(line string, args ...string) {
		t.Helper()
		harness.Run(t, append(strings.Fields(line), append(args, "--addr", n.HTTP)...)...)
	}
	restore := func(says string) {
		t.Helper()
		folder := t.TempDir()
		run("backup", folder)
		command := exec.Command(release.Binary(t), "restore", folder, "--skip-damaged", "--addr", old.HTTP)
		command.Env = []string{"MILLRACE_PROFILE=none"}
		if out, err := command.CombinedOutput(); !strings.Contains(string(out), says) || (err == nil) != (says == "restored") {
			t.Errorf("want %q, got %v: %s", says, err, out)
		}
	}
	run("stream create orders --max-age 7d")
	run("stream retention orders --set max-age=14d")
	restore("restored")
	if out := old.Run(t, "stream", "retention", "orders").Want(0); !strings.Contains(out, "max-age 14d") {
		t.Errorf("the restored stream has other limits: %s", out)
	}
	for _, row := range []struct{ do, undo string }{
		{"policy set later ^later- --max-age 1d", "policy delete later"},
		{"policy set cap ^later- --max-age 1d --operator", "policy delete cap --operator"},
		{"vhost protect /", "vhost unprotect /"},
		{"stream retention orders --set max-age=7d", "stream retention orders --set max-age=default"},
	} {
		run(row.do)
		restore("the format has version 2")
		run(row.undo)
	}
	management := harness.Node{HTTP: n.Management}
	if err := management.Call("POST", "/api/bindings/%2F/e/amq.topic/q/orders", map[string]any{}, nil); err != nil {
		t.Fatal(err)
	}
	restore("the format has version 2")
}

// Release 0.3 knows no topic permissions, and would restore a user without that limit.
func TestBackup_release03GetsNoWiderPermission(t *testing.T) {
	t.Parallel()
	n, old := harness.Start(t), harness.Release03.Start(t)
	restoreByOld := func(says string) (folder string) {
		t.Helper()
		folder = t.TempDir()
		rig.WantCommand(t, n, "backup "+folder, 0, "")
		command := exec.Command(harness.Release03.Binary(t), "restore", folder, "--dry-run", "--addr", old.HTTP)
		command.Env = []string{"MILLRACE_PROFILE=none"}
		if out, err := command.CombinedOutput(); !strings.Contains(string(out), says) || (err == nil) != (says == "would restore") {
			t.Errorf("want %q, got %v: %s", says, err, out)
		}
		return folder
	}
	rig.WantCommand(t, n, "vhost add shop", 0, "")
	restoreByOld("would restore")
	rig.WantCommand(t, n, "permission topic set guest shop --exchange amq.topic --read ^acme", 0, "")
	folder := restoreByOld("the format has version 3")

	rig.WantCommand(t, old, "restore "+folder, 1, "it would allow every routing key")
	if list := old.Run(t, "permission", "list", "--vhost", "shop").Want(0); strings.Contains(list, "guest") {
		t.Errorf("the old node has the permission without its limit:\n%s", list)
	}
}

// A cluster that can no longer roll back can still return to a recent release through a backup or its bucket.
func TestBackup_recentReleasesRestoreAnUpgradedCluster(t *testing.T) {
	t.Parallel()
	backup := t.TempDir()
	url := "file://" + t.TempDir()
	n := harness.Start(t, harness.WithKafka, "--bucket-url", url, "--bucket-interval", "1s")
	n.Run(t, "stream", "create", "orders").Want(0)
	n.StartCommand(t, strings.NewReader("one\ntwo\n"), "publish", "orders").Finish().Want(0)
	n.Run(t, "backup", backup).Want(0)
	rig.Eventually(t, "the messages are saved", func() bool {
		var status bucket.Status
		harness.Must(t, n.Call("GET", bucket.Path, nil, &status))
		return len(status.Streams) == 1 && status.Streams[0].State == bucket.Saved
	})
	n.Stop()
	for _, release := range []*harness.Release{harness.Release08, harness.Release09, harness.Release010} {
		t.Run(release.Name, func(t *testing.T) {
			for _, source := range []string{backup, url} {
				old := release.Start(t)
				restore := exec.Command(release.Binary(t), "restore", source, "--addr", old.HTTP)
				restore.Env = []string{"MILLRACE_PROFILE=none"}
				if out, err := restore.CombinedOutput(); err != nil || !strings.Contains(string(out), "1 stream, 2 messages") {
					t.Errorf("restore %s: %v: %s", source, err, out)
				}
			}
		})
	}
}
