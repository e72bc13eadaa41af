//go:build cases

package bucket

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Backups that are made while the node can't reach the bucket lack the tiered messages. A restore names the newest one and the
// complete one, and takes neither by itself.
func TestRestore_namesTheCompleteBackupBesideAPartialOne(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	s := startSaver(t, folderStore(t), smallDisk...)
	s.create("orders")
	s.create("idle")
	s.fill("orders", 2)
	s.awaitHistory(s.Node, "orders")
	s.run(0, "backup "+folder)
	complete := s.Next["orders"]
	s.Publish("orders", 3)
	s.Node.AddArgs("--bucket-url", "", "--bucket-local-max-bytes", "0") // otherwise each read would wait for the bucket
	s.Restart(s.Node.Kill)
	s.run(8, "backup --timeout 1s "+folder, "could not be read")
	s.run(8, "backup --timeout 1s "+folder, "could not be read")
	backups, err := filepath.Glob(filepath.Join(folder, "0*"))
	harness.Must(t, err)

	target := &rig.NumberedNode{T: t, Node: harness.Start(t), Next: map[string]int{"orders": complete}}
	target.Connect()
	for _, flag := range []string{"--dry-run", "--no-gap"} {
		target.Node.Run(t, "restore", folder, flag).Want(7, backups[0], "that stream is complete", backups[2])
	}
	target.Node.Run(t, "restore", folder, "--only", "idle", "--dry-run").Want(0)
	target.Node.Run(t, "restore", backups[2], "--only", "orders", "--as", "partial").Want(8)
	target.Node.Run(t, "restore", backups[0], "--no-gap").WantData("R3", fmt.Sprintf("%d messages", complete))
	harness.Must(t, readWhole(target.Context(), target.Conn, "orders", 0, complete))
}
