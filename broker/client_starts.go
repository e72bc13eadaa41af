package broker

import (
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// StoreStart records where a consumer without a stored offset begins, and waits until that is committed. Nodes of
// release 0.3 can't record a start. While the cluster has such a node, StoreStart stores the offset before start
// instead, or nothing if start is 0.
func (c *Client) StoreStart(stream *catalog.Stream, consumerName string, start chunk.Offset) error {
	if c.broker.directory.View().Agreed() < catalog.Release04 {
		if start > 0 {
			c.StoreOffset(stream, consumerName, start-1)
			c.AwaitStores(stream.Incarnation)
		}
		return nil
	}
	_, err := awaitLeader(&c.streams, func() (struct{}, error) {
		leader, err := c.streams.leader(stream.Name)
		if err == nil && leader.Stream.Incarnation == stream.Incarnation {
			err = leader.StoreIfAbsent(consumerName, tracking.Before(start))
		}
		return struct{}{}, err
	})
	return err
}
