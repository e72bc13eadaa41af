//go:build cases

package security

import (
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/replication/link"
)

// outside is an address of this machine that other machines could reach.
func outside(t *testing.T) string {
	t.Helper()
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range addrs {
		n, is := a.(*net.IPNet)
		if !is || n.IP.To4() == nil || !n.IP.IsGlobalUnicast() {
			continue
		}
		l, err := net.Listen("tcp", net.JoinHostPort(n.IP.String(), "0"))
		if err == nil {
			_ = l.Close()
			return n.IP.String()
		}
	}
	t.Skip("this machine has no address but loopback")
	return ""
}

// Three nodes have only a secret file, and listen on an address that other machines can reach. They
// found a cluster, are killed under load, and lose nothing. A peer without TLS or with another
// secret is refused, and the logs of both sides say why.
func TestCluster_bySecretAlone(t *testing.T) {
	t.Parallel()
	host := outside(t)
	c := &rig.LoadedCluster{T: t, Cluster: harness.StartClusterAt(t, host, 3)}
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
	if on, _, _ := net.SplitHostPort(at); on != host {
		t.Fatalf("n1 is found at %s, not at %s", at, host)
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
	_, err = io.WriteString(conn, "JMRL\x00\x31\x01\x01\x00\x01"+strings.Repeat("\x00", 8)+strings.Repeat("n", 32)+names)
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
