//go:build cases

package security

import (
	"bytes"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/replication/link"
	"github.com/millrace/millrace/replication/protocol"
)

// rotate changes the nodes' key files step by step, as the documentation describes it:
// on one node after the other, while the cluster is written. In each step one node is
// restarted when only it has the new file.
func rotate(c *rig.LoadedCluster, from int, steps ...func(node string)) {
	c.T.Helper()
	for i, step := range steps {
		for k := range c.Cluster.Nodes {
			n := c.Cluster.Nodes[(from+i+k)%len(c.Cluster.Nodes)]
			step(n.Name)
			if k == 0 {
				restart(c, n)
			}
		}
	}
}

// restart stops a node under load and waits until its replicas have caught up.
func restart(c *rig.LoadedCluster, n *harness.Node) {
	c.T.Helper()
	for _, s := range c.Streams {
		s.Traffic.Killed(time.Now())
	}
	if code := n.Stop(); code != 0 {
		c.T.Errorf("%s ends with %d", n.Name, code)
	}
	c.Cluster.Restart(n)
	for _, s := range c.Streams {
		c.Await(n.Name+" follows", s, rig.Counts(n))
	}
	c.Flows()
}

// The new secret is added after the old one and then moved before it. Then the old one is removed.
func TestRotation_secret(t *testing.T) {
	t.Parallel()
	old, fresh := strings.Repeat("old secret ", 4)+"\n", strings.Repeat("new secret ", 4)+"\n"
	cluster, files := harness.StartClusterByFiles(t, 3, map[string]string{"--cluster-secret-file": "secret"}, func(string) map[string][]byte {
		return map[string][]byte{"secret": []byte(old)}
	})
	c := &rig.LoadedCluster{T: t, Cluster: cluster}
	c.Create()
	c.Start()
	var steps []func(string)
	for _, text := range []string{old + fresh, fresh + old, fresh} {
		steps = append(steps, func(node string) { files.Put(t, node, "secret", []byte(text)) })
	}
	id := rig.ClusterIDs(t, cluster.Nodes)
	if len(id) != 1 {
		t.Fatalf("clusters %v", id)
	}
	for cluster := range id {
		oldKey, newKey := gossipKey(t, strings.TrimSpace(old), cluster), gossipKey(t, strings.TrimSpace(fresh), cluster)
		for i, step := range steps {
			rotate(c, i, step)
			for _, n := range c.Cluster.Nodes {
				rig.Eventually(t, n.Name+" has changed its keys for gossip", func() bool {
					return newKey.answers(t, n) && oldKey.answers(t, n) == (i < 2)
				})
			}
		}
	}
	c.Finish()
}

// The new authority is added beside the old one, and the nodes get certificates from it. Then the
// old one is removed.
func TestRotation_certificates(t *testing.T) {
	t.Parallel()
	const name = "rotation"
	var authorities []*link.Authority
	for range 2 {
		a, err := link.NewAuthority(name, time.Now(), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		authorities = append(authorities, a)
	}
	old, fresh := authorities[0], authorities[1]
	issue := func(by *link.Authority, node string) link.Pair {
		pair, err := by.Issue(name, protocol.NodeID(node), nil, time.Now(), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		return pair
	}
	flags := map[string]string{"--node-tls-cert": "node.crt", "--node-tls-key": "node.key", "--node-tls-ca": "ca.crt"}
	cluster, files := harness.StartClusterByFiles(t, 3, flags, func(node string) map[string][]byte {
		pair := issue(old, node)
		return map[string][]byte{"node.crt": pair.CertPEM, "node.key": pair.KeyPEM, "ca.crt": old.CertPEM}
	})
	c := &rig.LoadedCluster{T: t, Cluster: cluster}
	c.Create()
	c.Start()
	rotate(c, 0,
		func(node string) { files.Put(t, node, "ca.crt", bytes.Join([][]byte{old.CertPEM, fresh.CertPEM}, nil)) },
		func(node string) {
			pair := issue(fresh, node)
			files.Put(t, node, "node.crt", pair.CertPEM)
			files.Put(t, node, "node.key", pair.KeyPEM)
		},
		func(node string) { files.Put(t, node, "ca.crt", fresh.CertPEM) },
	)
	c.Finish()
}

// answers tells whether a node's gossip answers a ping that is sealed by the key.
func (k *keyHolder) answers(t *testing.T, n *harness.Node) bool {
	t.Helper()
	conn, err := net.Dial("udp", n.Gossip)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ping := "\x00\x82\xa5SeqNo\x01\xa4Node\xa2" + n.Name
	if _, err := conn.Write(k.packet(1, []byte(ping))); err != nil {
		return false
	}
	_ = conn.SetReadDeadline(time.Now().Add(200 * time.Millisecond))
	count, err := conn.Read(make([]byte, 2048))
	return err == nil && count > 0
}
