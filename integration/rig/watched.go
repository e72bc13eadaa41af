package rig

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// WatchedCluster is a LoadedCluster with consumers on every node.
type WatchedCluster struct {
	*LoadedCluster
	Network  *harness.Network
	watchers map[*LoadedStream][]*harness.Watcher
}

// NewWatchedCluster creates the streams, gives each node one to lead, and starts the traffic.
func NewWatchedCluster(t *testing.T, cluster *harness.Cluster, network *harness.Network) *WatchedCluster {
	t.Helper()
	c := &WatchedCluster{
		LoadedCluster: &LoadedCluster{T: t, Cluster: cluster}, Network: network,
		watchers: map[*LoadedStream][]*harness.Watcher{},
	}
	c.Create()
	c.spread()
	for _, s := range c.Streams {
		for _, n := range cluster.Nodes {
			w := harness.Watch(n, s.Name, s.Ledger)
			c.watchers[s] = append(c.watchers[s], w)
			harness.ReportAtEnd(t, w.Problems)
			t.Cleanup(w.Stop)
		}
	}
	c.Start()
	return c
}

// spread has each stream led by a node of its own.
func (c *WatchedCluster) spread() {
	c.T.Helper()
	for i, s := range c.Streams {
		c.Move(s, c.Cluster.Nodes[i])
	}
}

// Judge compares what the consumers have seen with the ledgers. Finish then reads the streams anew,
// and must find the same.
func (c *WatchedCluster) Judge() {
	c.T.Helper()
	c.Stop()
	saw := uint64(0)
	for _, s := range c.Streams {
		end := c.end(s)
		for i, w := range c.watchers[s] {
			Eventually(c.T, fmt.Sprintf("V10: the consumer of %s on node %d reaches offset %d", s.Name, i+1, end), func() bool { return w.Next() >= end })
			if err := w.End(); err != nil {
				c.T.Error(err)
			}
			saw += w.Next()
		}
	}
	c.T.Logf("FIGURE %s: nine readers, three on each node, saw %d records; none vanished, none changed", c.T.Name(), saw)
	c.Finish()
}

// end returns the offset after a stream's last message, once all replicas have it.
func (c *WatchedCluster) end(s *LoadedStream) uint64 {
	c.T.Helper()
	if err := c.Cluster.AwaitLevel(s.Name); err != nil {
		c.T.Fatal(err)
	}
	conn := c.Dial(c.Cluster.Nodes[0])
	defer conn.Close()
	stats, err := conn.Stats(c.T.Context(), s.Name)
	if err != nil {
		c.T.Fatal(err)
	}
	return uint64(stats["committed_offset"] + 1)
}
