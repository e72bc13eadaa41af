//go:build cases

package security

import (
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/replication/link"
)

// reachable looks to a node like an address that other machines can reach.
const reachable = "198.18.0.1"

// runInNamespace runs the test again in a network namespace of its own, which has the address
// reachable. It returns false in that second run.
func runInNamespace(t *testing.T) (done bool) {
	t.Helper()
	const inside = "TEST_IN_NAMESPACE"
	if os.Getenv(inside) != "" {
		return false
	}
	if why := harness.NoNamespaces(); why != "" {
		t.Skip(why)
	}
	binary, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	script := "ip link set lo up && ip addr add " + reachable + `/32 dev lo && exec "$0" "$@"`
	again := exec.CommandContext(t.Context(), "unshare", "--net", "sh", "-c", script, os.Args[0], "-test.run", "^"+t.Name()+"$", "-test.v")
	again.Env = append(os.Environ(), inside+"=1", "MILLRACE_BINARY="+binary)
	if out, err := again.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Fatalf("in its namespace: %v\n%s", err, out)
	}
	return true
}

// Three nodes have only a secret file, and listen on an address that other machines can reach. They
// found a cluster, are killed under load, and lose nothing. A peer without TLS or with another
// secret is refused, and the logs of both sides say why.
func TestCluster_bySecretAlone(t *testing.T) {
	t.Parallel()
	if runInNamespace(t) {
		return
	}
	c := &rig.LoadedCluster{T: t, Cluster: harness.StartClusterAt(t, reachable, 3)}
	c.Create()
	c.Start()
	victim := c.Cluster.Leader(c.Streams[0].Name)
	c.Kill(victim)
	c.Flows()
	c.Cluster.Restart(victim)
	for _, s := range c.Streams {
		c.Level(s)
	}
	n1 := c.Cluster.Nodes[0]
	at := nodeAddress(t, n1)
	if on, _, _ := net.SplitHostPort(at); on != reachable {
		t.Fatalf("n1 is found at %s, not at %s", at, reachable)
	}
	sayInPlain(t, at)
	rig.Eventually(t, "n1 says that it was talked to in plain", func() bool { return strings.Contains(n1.Log(), link.ErrPlain.Error()) })
	log := runStranger(t, at)
	for name, log := range map[string]func() string{"n1": n1.Log, "the stranger": log} {
		rig.Eventually(t, name+" says that the secret is another", func() bool { return strings.Contains(log(), link.ErrUnproven.Error()) })
	}
	c.Finish()
}

// nodeAddress is where the others find a node.
func nodeAddress(t *testing.T, n *harness.Node) string {
	t.Helper()
	now := rig.GetJSON[admin.Cluster](t, n, "/api/v1/cluster")
	for _, m := range now.Members {
		if m.Node == n.Name {
			return m.Addresses["node"]
		}
	}
	t.Fatalf("%s is no member", n.Name)
	return ""
}

// sayInPlain greets a node without TLS, and expects a refusal.
func sayInPlain(t *testing.T, at string) {
	t.Helper()
	conn, err := net.Dial("tcp", at)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	names := "\x00\x02n9\x00" // no cluster, from n9, to whoever is there
	_, err = io.WriteString(conn, "JMRL\x00\x31\x02\x03\x00\x01"+strings.Repeat("\x00", 8)+strings.Repeat("n", 32)+names)
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.SetDeadline(time.Now().Add(rig.UsableWithin))
	answer, err := io.ReadAll(conn)
	if err != nil || len(answer) != 42 || answer[0] != 9 {
		t.Errorf("in plain: answer % x, %v", answer, err)
	}
}

// runStranger starts a node with a secret of its own that wants to join; it
// returns what it has logged.
func runStranger(t *testing.T, at string) (log func() string) {
	t.Helper()
	dir := t.TempDir()
	secret := filepath.Join(dir, "secret")
	if err := os.WriteFile(secret, []byte(strings.Repeat("other", 10)), 0o600); err != nil {
		t.Fatal(err)
	}
	host, _, _ := net.SplitHostPort(at)
	cmd := harness.StartCommand(t, nil, "server", "--node-name", "n9", "--data-dir", filepath.Join(dir, "n9"), "--join", at,
		"--node-addr", host+":0", "--gossip-addr", host+":0", "--stream-addr", "localhost:0", "--http-addr", "localhost:0",
		"--cluster-secret-file", secret)
	return func() string { return cmd.Out() + cmd.Err() }
}
