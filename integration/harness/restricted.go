package harness

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// Allowance limits a node's process.
type Allowance struct {
	Memory int64 // in bytes; the process dies beyond it
	Files  int   // open files and sockets
}

// StartWithin is Start for a node in a memory cgroup and under ulimit -n. If this
// process may not make a cgroup, ulimit -d limits the memory instead.
func StartWithin(t testing.TB, a Allowance, args ...string) *Node {
	t.Helper()
	group, err := memoryCgroup(t, a.Memory)
	limit := `echo $$ >"$0/cgroup.procs"`
	source := "control group"
	if err != nil {
		t.Logf("no memory cgroup: %v", err)
		limit = fmt.Sprintf("ulimit -d %d", a.Memory>>10)
		source = "ulimit -d"
	}
	n := newNode(t, "", t.TempDir(), args)
	n.enter = []string{"sh", "-ec", fmt.Sprintf(`%s; ulimit -n %d; exec "$@"`, limit, a.Files), group}
	at := freePorts(t, 3)
	n.start(at[0], at[1], at[2])
	t.Logf("FIGURE the node is limited to %d MiB (%s) and %d files", a.Memory>>20, source, a.Files)
	return n
}

// memoryCgroup makes a cgroup for the time of the test and returns its folder. The
// cgroup lies below this process's own, so the limits of that one still apply.
func memoryCgroup(t testing.TB, bytes int64) (string, error) {
	parent, limitFile, err := ownCgroup()
	if err != nil {
		return "", err
	}
	group, err := os.MkdirTemp(parent, "millrace-test-")
	if err != nil {
		return "", err
	}
	t.Cleanup(func() { _ = os.Remove(group) })
	// The kernel makes this file if the memory controller is on.
	limit, err := os.OpenFile(filepath.Join(group, limitFile), os.O_WRONLY, 0)
	if err != nil {
		return "", err
	}
	_, err = fmt.Fprint(limit, bytes)
	return group, errors.Join(err, limit.Close())
}

// ownCgroup returns the folder of this process's memory cgroup, and the name of the
// file that holds a limit in that version of cgroups.
func ownCgroup() (dir, limitFile string, err error) {
	text, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", "", err
	}
	for line := range strings.SplitSeq(string(text), "\n") {
		if _, path, ok := strings.Cut(line, ":memory:"); ok {
			return "/sys/fs/cgroup/memory" + path, "memory.limit_in_bytes", nil
		}
		if path, ok := strings.CutPrefix(line, "0::"); ok {
			return "/sys/fs/cgroup" + path, "memory.max", nil
		}
	}
	return "", "", errors.New("this process is in no memory cgroup")
}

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
