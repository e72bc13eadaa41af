//go:build cases

package cluster

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// The file that holds a node's identity is damaged. The node must not start as another node, or as
// one with an empty disk. It exits and prints a repair, which the test then carries out.
func TestIdentity_damaged(t *testing.T) {
	t.Parallel()
	c, s := orders(t)
	n1, n2, n3 := c.Cluster.Nodes[0], c.Cluster.Nodes[1], c.Cluster.Nodes[2]
	publishOrders(c, n1, 1, 500)
	if code := n3.Stop(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	file := filepath.Join(n3.DataDir, "node.json")
	whole := rig.ReadFile(t, file)
	disk := bytes.Index(whole, []byte(`"disk": "`)) + len(`"disk": "`)
	copies := regexp.MustCompile(`start again: cp (\S+) (\S+)`)
	for _, row := range []struct {
		name  string
		spoil func() error
	}{
		{"one bit of the disk's id has flipped", func() error { return harness.Flip(file, 8*int64(disk)) }}, // still a digit
		{"it is empty", func() error { return os.Truncate(file, 0) }},
		{"it is missing", func() error { return os.Remove(file) }},
		{"it is another node's", func() error {
			return os.WriteFile(file, rig.ReadFile(t, filepath.Join(n2.DataDir, "node.json")), 0o600)
		}},
	} {
		if err := row.spoil(); err != nil {
			t.Fatal(err)
		}
		if err := n3.TryRestart(); err == nil || n3.Running() {
			t.Fatalf("%s: the node starts (%v)", row.name, err)
		}
		repair := copies.FindStringSubmatch(n3.LogSinceStart())
		if n3.ExitCode() != rig.ExitFailed || repair == nil {
			t.Fatalf("%s: exit code %d and no repair: %s", row.name, n3.ExitCode(), n3.LogSinceStart())
		}
		if strings.Contains(n3.LogSinceStart(), "starting as a new node") {
			t.Errorf("%s: the node refuses to start, yet says that it starts as a new one", row.name)
		}
		if out, err := exec.Command("cp", repair[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", row.name, err, out)
		}
		if !bytes.Equal(rig.ReadFile(t, file), whole) {
			t.Errorf("%s: repaired, it is %s", row.name, rig.ReadFile(t, file))
		}
	}
	c.Cluster.Restart(n3)
	c.Await("the replica counts", s, rig.Counts(n3))
	if strings.Contains(n1.Log()+n2.Log(), "another data directory") {
		t.Error("the repaired node was taken for one with another disk")
	}

	// Without the copy the node can still join anew with what it has.
	n3.Stop()
	for _, path := range []string{file, file + ".copy"} {
		if err := os.Truncate(path, 20); err != nil {
			t.Fatal(err)
		}
	}
	if err := n3.TryRestart(); err == nil || !strings.Contains(n3.LogSinceStart(), "move node.json and raft out of "+n3.DataDir) {
		t.Fatalf("without a copy: %v: %s", err, n3.LogSinceStart())
	}
	for _, name := range []string{"node.json", "raft"} {
		if err := os.Rename(filepath.Join(n3.DataDir, name), filepath.Join(t.TempDir(), name)); err != nil {
			t.Fatal(err)
		}
	}
	c.Cluster.Restart(n3)
	rig.Eventually(t, "the node says that it is new", func() bool { return strings.Contains(n3.LogSinceStart(), "starting as a new node") })
	c.Await("the replica counts again", s, rig.Counts(n3))
	for _, n := range c.Cluster.Nodes {
		rig.CheckOrders(t, n, s.Ledger, "on "+n.Name)
	}
}
