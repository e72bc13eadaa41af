//go:build cases

package security

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/replication/link"
	"github.com/millrace/millrace/replication/protocol"
)

// wantKeyProblems waits until a node's status has just these problems of keys, as "kind node".
func wantKeyProblems(t *testing.T, at *harness.Node, want ...string) {
	t.Helper()
	rig.Retry(t, rig.UsableWithin, func() error {
		var got []string
		for _, p := range rig.GetJSON[admin.Status](t, at, "/api/v1/status").Problems {
			if strings.HasPrefix(p.Kind, "keys_") {
				got = append(got, p.Kind+" "+p.Node)
			}
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("%s reports %q, want %q", at.Name, got, want)
		}
		return nil
	})
}

// wantAdvice waits until a node's advice of one kind names just these nodes.
func wantAdvice(t *testing.T, at *harness.Node, kind string, nodes ...string) {
	t.Helper()
	rig.Retry(t, rig.UsableWithin, func() error {
		var got []string
		for _, p := range rig.GetJSON[admin.Cluster](t, at, "/api/v1/cluster").Advice {
			if p.Kind == kind {
				got = append(got, p.Node)
			}
		}
		if !slices.Equal(got, nodes) {
			return fmt.Errorf("%s has the advice %s for %q, want %q", at.Name, kind, got, nodes)
		}
		return nil
	})
}

// A change of the secret misses n3. Status says so while all links are still open, and after they
// are gone.
func TestStatus_namesTheNodeWithAnotherSecret(t *testing.T) {
	t.Parallel()
	old, fresh := strings.Repeat("old secret ", 4)+"\n", strings.Repeat("new secret ", 4)+"\n"
	c, files := harness.StartClusterByFiles(t, 3, map[string]string{"--cluster-secret-file": "secret"}, func(string) map[string][]byte {
		return map[string][]byte{"secret": []byte(old)}
	})
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	for _, text := range []string{old + fresh, fresh + old, fresh} {
		files.Put(t, n1.Name, "secret", []byte(text))
		files.Put(t, n2.Name, "secret", []byte(text))
	}
	wantKeyProblems(t, n1, "keys_differ n3")
	wantKeyProblems(t, n3, "keys_differ n3")
	rig.WantCommand(t, n2, "status", 8, "n3: its secret or certificates don't match those of n1, n2")

	n1.Stop()
	n2.Stop()
	c.Restart(n1, n2)
	wantKeyProblems(t, n1, "keys_differ n3")

	files.Put(t, n3.Name, "secret", []byte("short\n"))
	wantKeyProblems(t, n3, "keys_differ n3", "keys_unloadable n3")
	files.Put(t, n3.Name, "secret", []byte(fresh+old)) // only the last step is missing
	wantAdvice(t, n1, "second_secret", "n3")
	files.Put(t, n3.Name, "secret", []byte(fresh))
	rig.Eventually(t, "all is well", func() bool { return len(rig.GetJSON[admin.Status](t, n1, "/api/v1/status").Problems) == 0 })
}

// The new authority is not added on n3, and n1 and n2 get certificates from it.
func TestStatus_namesTheNodeWithAnotherAuthority(t *testing.T) {
	t.Parallel()
	const name = "odd"
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	old, err := link.NewAuthority(name, time.Now(), time.Hour)
	check(err)
	fresh, err := link.NewAuthority(name, time.Now(), time.Hour)
	check(err)
	both := bytes.Join([][]byte{old.CertPEM, fresh.CertPEM}, nil)
	issue := func(by *link.Authority, node string, authorities []byte) map[string][]byte {
		pair, err := by.Issue(name, protocol.NodeID(node), nil, time.Now(), time.Hour)
		check(err)
		return map[string][]byte{"node.crt": pair.CertPEM, "node.key": pair.KeyPEM, "ca.crt": authorities}
	}
	flags := map[string]string{"--node-tls-cert": "node.crt", "--node-tls-key": "node.key", "--node-tls-ca": "ca.crt"}
	c, files := harness.StartClusterByFiles(t, 3, flags, func(node string) map[string][]byte { return issue(old, node, old.CertPEM) })
	for _, node := range []string{"n1", "n2"} {
		for file, text := range issue(fresh, node, both) {
			files.Put(t, node, file, text)
		}
	}
	wantKeyProblems(t, c.Nodes[0], "keys_differ n3")
	files.Put(t, "n3", "ca.crt", both)
	wantKeyProblems(t, c.Nodes[0])
	wantAdvice(t, c.Nodes[0], "extra_authority")

	// The last step misses n3 too.
	for file, text := range issue(fresh, "n3", both) {
		files.Put(t, "n3", file, text)
	}
	files.Put(t, "n1", "ca.crt", fresh.CertPEM)
	files.Put(t, "n2", "ca.crt", fresh.CertPEM)
	wantAdvice(t, c.Nodes[0], "extra_authority", "n3")
	c.Nodes[0].Run(t, "status").Want(0, "n3: it accepts more certificate authorities")
	files.Put(t, "n3", "ca.crt", fresh.CertPEM)
	wantAdvice(t, c.Nodes[0], "extra_authority")
}
