package stream

import (
	"context"
	"math"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// RabbitMQ's clients resubscribe at the offset in their memory, even if the stream was deleted and created again. They
// then drop its messages up to that offset. No stored offset needs to show that, so the node remembers the subscription.

// checkStartAhead asks the leader in the background, because this node's replica may just lag.
func (s *session) checkStartAhead(sub *subscription, requested chunk.Offset) {
	stream := sub.use.stream
	_, committed := sub.consumerLog.Committed()
	if !broker.MayBeBeyondEnd(stream, requested, committed) || requested >= math.MaxInt64 || s.handshake.extended || !s.checksStart.CompareAndSwap(false, true) {
		return
	}
	streams := s.streams.InBackground()
	s.Broker().Go(func(context.Context) {
		defer s.checksStart.Store(false)
		leader, err := streams.Leader(stream.Name)
		if err != nil || requested <= leader.Stream.Gaps.End() {
			return
		}
		if end, err := leader.Resolve(segstore.Spec{Kind: segstore.Next}); err == nil && requested > end {
			s.ReportStartAhead(stream, sub.properties[propertyName], requested, end)
		}
	})
}
