//go:build cases

package backups

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

func TestRecover_asRootKeepsTheOwner(t *testing.T) {
	t.Parallel()
	const user = 12345
	dir := harness.OpenDir(t)
	if os.Chown(dir, user, user) != nil {
		t.Skip("only root can give a folder away")
	}
	o := operator{t, harness.StartAs(t, user, dir)}
	o.run("stream create orders")
	o.Stop()
	o.run("cluster recover --i-understand-data-loss --data-dir", dir)
	harness.Must(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Sys().(*syscall.Stat_t).Uid != user {
			t.Errorf("%s has lost its owner", path)
		}
		return err
	}))

	// A node that can't read its files must not send the operator away from them.
	harness.Must(t, os.Chown(filepath.Join(dir, "node.json"), 0, 0))
	if err := o.TryRestart(); err == nil || !strings.Contains(o.Log(), "chown -R") || strings.Contains(o.Log(), "ELSEWHERE") {
		t.Fatalf("the start gives %v:\n%s", err, o.LogSinceStart())
	}
	harness.Run(t, "MILLRACE_DATA__DIR="+dir, "cluster", "recover", "--i-understand-data-loss")
	o.Restart()
	same(t, "streams", o.run("stream list -o name"), "orders\n")
}
