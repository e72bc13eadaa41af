package rig

import (
	"context"
	"hash/maphash"
	"slices"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// WatchedCluster is a LoadedCluster with consumers on every node.
type WatchedCluster struct {
	*LoadedCluster
	Network  *harness.Network
	watchers map[*LoadedStream][]*harness.Watcher
	seed     maphash.Seed
}

// NewWatchedCluster creates the streams, gives each node one to lead, and starts the traffic.
func NewWatchedCluster(t *testing.T, cluster *harness.Cluster, network *harness.Network) *WatchedCluster {
	t.Helper()
	c := &WatchedCluster{
		LoadedCluster: &LoadedCluster{T: t, Cluster: cluster}, Network: network,
		watchers: map[*LoadedStream][]*harness.Watcher{}, seed: maphash.MakeSeed(),
	}
	c.Create()
	c.spread()
	for _, s := range c.Streams {
		for _, n := range cluster.Nodes {
			w := harness.Watch(n, s.Name, c.seed)
			c.watchers[s] = append(c.watchers[s], w)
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

// Judge compares what the consumers have seen with the final streams, and then calls Finish.
func (c *WatchedCluster) Judge() {
	c.T.Helper()
	c.Stop()
	saw := uint64(0)
	for _, s := range c.Streams {
		final := harness.Watch(c.Cluster.Nodes[0], s.Name, c.seed)
		c.awaitRead(s, append(slices.Clone(c.watchers[s]), final))
		final.Stop()
		for _, w := range c.watchers[s] {
			w.Stop()
			if err := w.Against(final); err != nil {
				c.T.Error(err)
			}
			saw += w.Next()
		}
	}
	c.T.Logf("FIGURE %s: nine readers, three on each node, saw %d records; none vanished, none changed", c.T.Name(), saw)
	c.Finish()
}

// awaitRead waits until readers are at the end of a stream.
func (c *WatchedCluster) awaitRead(s *LoadedStream, watchers []*harness.Watcher) {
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
	end := uint64(stats["committed_offset"] + 1)
	ctx, cancel := context.WithTimeout(c.T.Context(), UsableWithin)
	defer cancel()
	for _, w := range watchers {
		if err := w.Await(ctx, end); err != nil {
			c.T.Fatal(err)
		}
	}
}
