//go:build cases

package streams

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// deletedAtOnce returns a node that has just deleted and purged fifty streams.
func deletedAtOnce(t *testing.T) *harness.Node {
	t.Helper()
	n := harness.Start(t, "MILLRACE_UNDELETE__WINDOW=0")
	conn, err := client.Dial(t.Context(), client.Config{Addr: n.Stream})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Abort)
	// One command deletes more than are removed at a time.
	var names, keys []string
	for i := range 50 {
		names = append(names, fmt.Sprintf("s-%d", i))
		keys = append(keys, fmt.Sprint(i))
	}
	if err := conn.CreateSuperStream(t.Context(), "s", names, keys, nil); err != nil {
		t.Fatal(err)
	}
	if err := conn.DeleteSuperStream(t.Context(), "s"); err != nil {
		t.Fatal(err)
	}
	return n
}

// foldersIn counts what is in a folder of a node's data directory.
func foldersIn(t *testing.T, n *harness.Node, folder string) int {
	t.Helper()
	entries, err := os.ReadDir(filepath.Join(n.DataDir, folder))
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return len(entries)
}

// A node stops cleanly right after the deletions. Its next start finds no unknown folder.
func TestStop_whileDeletedStreamsAreRemoved(t *testing.T) {
	t.Parallel()
	n := deletedAtOnce(t)
	if code := n.Stop(); code != 0 {
		t.Errorf("the node ended with %d", code)
	}
	for _, folder := range []string{"streams", "quarantine"} {
		if left := foldersIn(t, n, folder); left > 0 {
			t.Errorf("%d folders are left in %s", left, folder)
		}
	}
}

// The same holds after kill -9. The node learns the deletions from raft's log, and does not mistake
// a leftover folder for a sign that the catalog was rolled back.
func TestKill_whileDeletedStreamsAreRemoved(t *testing.T) {
	t.Parallel()
	n := deletedAtOnce(t)
	n.Kill()
	t.Logf("%d folders were left by the kill", foldersIn(t, n, "streams"))
	n.Restart()
	rig.Eventually(t, "all folders are removed", func() bool { return foldersIn(t, n, "streams") == 0 })
	if left := foldersIn(t, n, "quarantine"); left > 0 {
		t.Errorf("%d folders are in quarantine", left)
	}
}
