package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
)

// StartAs is StartIn with id as the node's uid and gid. It skips the test unless it runs as root.
func StartAs(t testing.TB, id int, dir string, args ...string) *Node {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("only root can start a node as another user")
	}
	if _, err := exec.LookPath("setpriv"); err != nil {
		t.Skip("setpriv (of util-linux) is needed to start a node as another user")
	}
	path, err := Binary()
	if err != nil {
		t.Fatal(err)
	}
	program, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	path = filepath.Join(OpenDir(t), "millrace") // the original may be in a folder that only root can read
	if err := os.WriteFile(path, program, 0o755); err != nil {
		t.Fatal(err)
	}
	user := strconv.Itoa(id)
	n := newNode(t, path, dir, args)
	n.enter = []string{"setpriv", "--reuid", user, "--regid", user, "--clear-groups"}
	at := freePorts(t, 3)
	n.start(at[0], at[1], at[2])
	return n
}

// OpenDir creates a temporary folder that, unlike t.TempDir, every user can enter.
func OpenDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "millrace-open-")
	if err == nil {
		t.Cleanup(func() { _ = os.RemoveAll(dir) }) // best effort
		err = os.Chmod(dir, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}
