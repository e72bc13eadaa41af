package millracetest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// Cluster is three nodes. It keeps serving while any one of them is stopped.
type Cluster struct {
	Nodes []*Node
	// URL names all nodes, for client.Connect. Other clients take a list of each Node's URL.
	URL string
}

const clusterSize = 3

// StartCluster returns three nodes that serve clients until the test ends. The options apply to each.
func StartCluster(t testing.TB, options ...Option) *Cluster {
	t.Helper()
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte(rand.Text()+rand.Text()), 0o600); err != nil {
		t.Fatal(err)
	}
	c := &Cluster{}
	var addrs, join []string
	for i := range clusterSize {
		n, err := prepare(fmt.Sprint("n", i+1))
		if err != nil {
			t.Fatal(err)
		}
		n.closeAfter(t)
		c.Nodes = append(c.Nodes, n)
		addrs = append(addrs, n.Addr)
		join = append(join, n.settings.NodeAddr)
	}
	c.URL = urlOf(addrs...)
	for _, n := range c.Nodes {
		n.settings.SecretFile = secret
		n.settings.Join = join
		n.settings.BootstrapExpect = clusterSize
		if err := n.configure(options); err != nil {
			t.Fatal(err)
		}
	}
	var starting sync.WaitGroup
	failures := make([]error, clusterSize)
	for i, n := range c.Nodes {
		starting.Go(func() { failures[i] = n.start() })
	}
	starting.Wait()
	if err := errors.Join(failures...); err != nil {
		t.Fatal(err)
	}
	await(t, "all nodes vote", func() bool { return c.allVote(t.Context()) })
	for _, n := range c.Nodes {
		await(t, n.Name+" has opened its Kafka port", n.hasOpenedKafka)
	}
	return c
}

// allVote reports whether the cluster survives the loss of a node. The nodes get their votes a
// moment after they serve clients.
func (c *Cluster) allVote(ctx context.Context) bool {
	first := c.Nodes[0].current().AdminParts().Cluster
	votes := 0
	for _, member := range first.Members().Overview(ctx).Members {
		if member.Voter {
			votes++
		}
	}
	// So far only the metadata's leader may know the last vote. A command that changes nothing commits it.
	return votes == clusterSize && first.Members().Drain(ctx, first.Node(), false) == nil
}

// hasOpenedKafka is true for a node without that port. In a new cluster, it opens a moment after the other ports.
func (n *Node) hasOpenedKafka() bool {
	if n.KafkaAddr == "" {
		return true
	}
	conn, err := net.Dial("tcp", n.KafkaAddr)
	return err == nil && conn.Close() == nil
}

// Leader returns the running node that leads a stream of the virtual host "/". It waits for an election.
func (c *Cluster) Leader(t testing.TB, stream string) (leader *Node) {
	t.Helper()
	await(t, fmt.Sprintf("stream %q has a leader", stream), func() bool {
		for _, n := range c.Nodes {
			if running := n.current(); running != nil {
				if s, ok := running.AdminParts().Cluster.View().Stream("/", stream); ok && string(s.Leader.Node) == n.Name {
					leader = n
				}
			}
		}
		return leader != nil
	})
	return leader
}

func await(t testing.TB, what string, is func() bool) {
	t.Helper()
	for end := time.Now().Add(waitTimeout); !is(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("millracetest: after %s it is still not true that %s", waitTimeout, what)
		}
	}
}
