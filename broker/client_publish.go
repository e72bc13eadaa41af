package broker

import (
	"cmp"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// One frame may take 1/framePart of Memory if no setting limits it. The read buffer
// takes up to three times a frame's size, and unconfirmed messages may hold half of Memory.
const framePart = 8

// MessageBytesMax is the size of the largest message. A client of the stream port gets it in one frame.
func (c *Client) MessageBytesMax() int {
	return int(min(int64(cmp.Or(c.config.FrameMax, wire.FrameMaxCeiling)), max(c.config.Memory.Max()/framePart, wire.FrameMaxDefault)))
}

// CountPublishers changes the node's number of publishers.
func (c *Client) CountPublishers(change int) { c.broker.stats.publishers.Add(int64(change)) }

// Declare opens a publisher without a deduplication name with a stream's leader, and returns the
// leader's epoch. It does not wait for an election. Any goroutine may call it, and use the publisher.
func (c *Client) Declare(stream chunk.Incarnation) (route.Publisher, chunk.Epoch, error) {
	now, exists := c.Directory().View().Incarnation(stream)
	if !exists {
		return nil, 0, route.ErrStreamMissing
	}
	if err := checkWritable(now); err != nil {
		return nil, 0, err
	}
	streams := c.streams.InBackground()
	streams.Waiter.Stopping = nil // a stopped connection still passes on what it has read
	leader, err := streams.leaderOf(now)
	if err != nil {
		return nil, 0, err
	}
	publisher, err := leader.Declare("", func() {})
	return publisher, leader.Stream.Epoch, err
}

func checkWritable(stream *catalog.Stream) error {
	switch {
	case stream.Mirrored():
		return replication.ErrMirror
	case stream.Fenced:
		return catalog.ErrFenced
	}
	return nil
}

// Alarm returns why a memory or disk alarm of this node stops a stream's publishers, or "".
func (c *Client) Alarm(stream string) string {
	switch all, ledHere := c.flow.Alarms(); {
	case all:
		return c.flow.node.reason()
	case ledHere && c.streams.ledHere(stream):
		return "low on disk"
	}
	return ""
}

// AddBatch is Flow.Add, even if it fails. It first waits while the connection or the node has too many unconfirmed
// bytes, or an alarm stops the stream's publishers. It passes the reason of such an alarm to blocked, perhaps several times.
func (c *Client) AddBatch(b *replication.Batch, stream string, blocked func(reason string)) error {
	b.Received = Uptime()
	err := c.flow.Await(func() bool {
		if reason := c.Alarm(stream); reason != "" {
			blocked(reason)
			return false
		}
		return c.flow.BelowLimits(len(b.Data))
	})
	c.flow.Add(b, len(b.IDs))
	return err
}
