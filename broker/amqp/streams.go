package amqp

import (
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// This file asks a stream's replicas what only this port needs to know.

// messages counts the messages of a stream. A stream copied from RabbitMQ has unused offsets that only its log shows.
// In the range that this node's replica lacks, these count as messages, so the result may be too high.
func (s *session) messages(stream string) (uint64, error) {
	streams := s.client.Streams()
	bounds, err := streams.AwaitLeader(func() (route.Bounds, error) { return streams.AskReplicas(stream, (*route.Target).Readable) })
	if err != nil || bounds.First < 0 {
		return 0, err
	}
	from := chunk.Offset(bounds.First)
	to := chunk.Offset(bounds.Next)
	here := from
	count := uint64(0)
	if replica, err := streams.Router.Local(s.client.VHost(), stream); err == nil {
		_, here = replica.Committed()
		here = min(max(here, from), to)
		count = replica.Count(from, here)
	}
	count += uint64(to - here)
	if now, ok := s.client.Directory().View().Stream(s.client.VHost(), stream); ok {
		count -= now.Gaps.Between(here, to)
	}
	return count, nil
}

// firstOffset asks the leader where a consumer's stream begins, including tiered storage. Any goroutine may call it.
func (s *session) firstOffset(c *consumer) (chunk.Offset, error) {
	streams := s.client.Streams().InBackground()
	return streams.AwaitLeader(func() (chunk.Offset, error) {
		leader, err := streams.LeaderOf(c.stream)
		if err != nil {
			return 0, err
		}
		return leader.ResolveReadable(segstore.Spec{Kind: segstore.First})
	})
}

// storedOffset asks the leader for the offset stored under a consumer's name. The result may be the
// marker tracking.AtStart, which means that the consumer begins at offset 0 and has stored nothing yet.
func (s *session) storedOffset(c *consumer) (offset chunk.Offset, known bool, err error) {
	offset, err = s.client.Streams().AskLeader(c.stream.Name, func(leader *route.Target) (offset chunk.Offset, err error) {
		offset, known, err = leader.QueryOffset(c.consumerName)
		return offset, err
	})
	return offset, known, err
}

// storeStartAt records where a consumer without a stored offset begins, and waits until that is committed.
func (s *session) storeStartAt(c *consumer, start chunk.Offset) error {
	_, err := s.client.Streams().AskLeader(c.stream.Name, func(leader *route.Target) (_ struct{}, err error) {
		if leader.Stream.Incarnation == c.stream.Incarnation {
			err = leader.StoreIfAbsent(c.consumerName, tracking.Before(start))
		}
		return struct{}{}, err
	})
	return err
}
