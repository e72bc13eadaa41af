package cluster

import (
	"context"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/segstore/chunk"
)

// AwaitRecovered waits until the replica that a recovery has chosen leads its stream. In a recovery,
// an operator continues a stream that has lost its majority. AwaitRecovered returns false if ctx ends
// first, or if the stream is deleted.
func (c *Cluster) AwaitRecovered(ctx context.Context, stream chunk.Incarnation) bool {
	changed := metaraft.NewSignal()
	defer c.Subscribe(func([]catalog.Change) { changed.Notify() })()
	for {
		s, ok := c.View().Incarnation(stream)
		if ok && s.Led() && !s.Origin.AwaitsOffsets && !slices.ContainsFunc(s.Replicas, func(r catalog.Replica) bool { return r.Chosen }) {
			return true
		}
		if !ok || !changed.Wait(ctx) {
			return false
		}
	}
}
