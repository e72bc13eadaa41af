//go:build cases

package disks

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// remedyOf checks that a start fails, and returns the groups of a pattern in what it says.
func remedyOf(t *testing.T, n *harness.Node, pattern string) []string {
	t.Helper()
	if n.TryRestart() == nil {
		t.Fatalf("the node starts, and does not say %q", pattern)
	}
	found := regexp.MustCompile(pattern).FindStringSubmatch(n.LogSinceStart())
	if found == nil {
		t.Fatalf("the start does not say %q:\n%s", pattern, n.LogSinceStart())
	}
	return found[1:]
}

// Each step makes the start fail, and does what the message says. The node is killed before each,
// so its newest messages are in the shared log.
func TestFailedStart_remedies(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	r := newDamagedStream(t, n, "orders")
	for _, step := range []func(){
		func() {
			taken, err := net.Listen("tcp", n.Stream)
			harness.Must(t, err)
			t.Cleanup(func() { _ = taken.Close() })
			n.AddArgs(strings.Fields(remedyOf(t, n, `(--stream-addr .*) +take free ports`)[0])...)
		},
		func() {
			n.AddArgs("--node-name", "stranger")
			n.AddArgs("--node-name", remedyOf(t, n, `belongs to node "(\w+)".*use that name`)[0])
		},
	} {
		r.publish(1, 100)
		n.Kill()
		step()
		n.Restart()
		wantHealthy(t, n, r)
	}
}

// The settings name another folder than the package's, which has the node.
func TestFailedStart_twoFolders(t *testing.T) {
	t.Parallel()
	for name, says := range map[string]string{
		"empty":       "move the contents of DEFAULT to CHOSEN",
		"out of date": "the one in DEFAULT has run since; empty the folder that is out of date, and keep the other one's contents in CHOSEN",
	} {
		t.Run(name, func(t *testing.T) {
			n, chosen := harness.Start(t), t.TempDir()
			r := newDamagedStream(t, n, "orders")
			r.publish(1, 100)
			n.Kill()
			if name == "out of date" {
				harness.Must(t, os.CopyFS(chosen, os.DirFS(n.DataDir)))
				harness.Must(t, os.Chtimes(filepath.Join(chosen, "raft/raft.db"), time.Time{}, time.Now().Add(-time.Hour)))
			}
			start := func() *harness.Command { // the harness would pass a flag, which turns the check off
				return harness.StartCommand(t, nil, "MILLRACE_DEFAULT_DATA__DIR="+n.DataDir, "MILLRACE_DATA__DIR="+chosen, "dev", "--amqp-addr=",
					"--stream-addr", "localhost:0", "--http-addr", "localhost:0", "--management-addr", "localhost:0")
			}
			refused, want := start(), strings.NewReplacer("DEFAULT", n.DataDir, "CHOSEN", chosen).Replace(says)
			if refused.Wait(rig.UsableWithin) == 0 || !strings.Contains(refused.Err(), want) {
				t.Fatalf("the start does not say %q:\n%s", want, refused.Err())
			}
			harness.Must(t, errors.Join(os.RemoveAll(chosen), os.Rename(n.DataDir, chosen), os.Mkdir(n.DataDir, 0o700)))
			started := start()
			rig.Eventually(t, "the node is ready", func() bool { return strings.Contains(started.Out(), "ready after") })
			started.Signal(syscall.SIGTERM)
			started.Wait(rig.UsableWithin)
			n.DataDir = chosen
			n.Restart()
			r.wantAll()
		})
	}
}

// A second process in a node's folder is sent elsewhere, and harms nothing.
func TestFailedStart_folderInUse(t *testing.T) {
	t.Parallel()
	first, second := harness.Start(t), harness.Start(t)
	r := newDamagedStream(t, first, "orders")
	r.publish(1, 100)
	second.Kill()
	second.DataDir = first.DataDir
	remedyOf(t, second, `(?s)segment list .* --data-dir only reads.*--data-dir ELSEWHERE`)
	harness.Run(t, "segment", "list", "orders", "--data-dir", first.DataDir)
	second.DataDir = t.TempDir()
	second.Restart()
	wantHealthy(t, first, r)
}

// An unreadable shared log must not be moved away if only its owner is wrong.
func TestFailedStart_otherOwner(t *testing.T) {
	t.Parallel()
	const user = 4242
	dir := harness.OpenDir(t)
	if os.Chown(dir, user, user) != nil {
		t.Skip("only root can give a folder away")
	}
	n := harness.StartAs(t, user, dir)
	r := losePower(t, n, true, 2, "orders")[0]
	harness.Must(t, os.Chown(filepath.Join(dir, "journal/WAL.0"), 0, 0))
	owner := remedyOf(t, n, fmt.Sprintf(`sudo chown -R (\d+) %s `, regexp.QuoteMeta(dir)))[0]
	if strings.Contains(n.LogSinceStart(), "move that file away") {
		t.Errorf("the start advises a loss:\n%s", n.LogSinceStart())
	}
	harness.Must(t, exec.Command("chown", "-R", owner, dir).Run())
	n.Restart()
	wantHealthy(t, n, r)
}

// A single node has lost its metadata. It begins anew, and the streams' files stay as they are.
func TestFailedStart_withoutTheStreams(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	r := newDamagedStream(t, n, "orders")
	r.publish(2, 100)
	n.Kill()
	for _, name := range []string{"node.json", "node.json.copy", "raft"} {
		harness.Must(t, os.RemoveAll(filepath.Join(n.DataDir, name)))
	}
	away := filepath.Join(t.TempDir(), "streams")
	move(t, remedyOf(t, n, `to begin without these streams, move (\S+) away`)[0], away)
	if strings.Contains(n.LogSinceStart(), "starting as a new node") {
		t.Error("the node refuses to start, yet says that it starts as a new one")
	}
	before := hashed(t, away)
	n.Restart()
	wantHealthy(t, n, newDamagedStream(t, n, "orders"))
	if hashed(t, away) != before {
		t.Error("V20: the old streams' files have changed")
	}
}

// A member lacks the cluster's secret, and a new node has the name of a member.
func TestFailedStart_inACluster(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	r := newDamagedStream(t, c.Nodes[0], "orders")
	r.publish(2, 100)
	twin := c.Twin(c.Nodes[2], filepath.Join(t.TempDir(), "twin"))
	member := c.Nodes[1]
	member.Kill()
	for _, flag := range []string{"--cluster-secret-file", "--join", "--bootstrap-expect"} {
		member.DropFlag(flag)
	}
	remedyOf(t, member, `give it cluster.secret_file`)
	member.AddArgs("--cluster-secret-file", rig.WriteFile(t, "secret", string(c.Secret)))
	member.Restart()
	remedyOf(t, twin, `give one of the two another name \(node.name\)`)
	twin.AddArgs("--node-name", "n4")
	twin.Restart()
	wantHealthy(t, r.node, r)
}
