package broker

import (
	"fmt"
	"math"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/notices"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// RabbitMQ's clients resubscribe at the offset in their memory, even if the stream was deleted and created again. They
// then drop its messages up to that offset. No stored offset needs to show that, so the node remembers the subscription.

// StartAhead is the notice about a subscription that began beyond its stream's end.
var StartAhead = notices.Kind{Code: "subscription_ahead", Lasts: 15 * time.Minute}

// checkStartAhead asks the leader in the background, because this node's replica may just lag.
func (s *session) checkStartAhead(sub *subscription, requested chunk.Offset) {
	stream := sub.use.stream
	_, committed := sub.relay.Committed()
	skipsNothing := requested <= max(committed, stream.Gaps.End()) || stream.Mirrored()
	if skipsNothing || requested >= math.MaxInt64 || s.handshake.extended || !s.checksStart.CompareAndSwap(false, true) {
		return
	}
	streams := s.streams.inBackground()
	s.broker.working.Go(func() {
		defer s.checksStart.Store(false)
		leader, err := streams.leader(stream.Name)
		if err != nil || requested <= leader.Stream.Gaps.End() {
			return
		}
		if end, err := leader.Resolve(segstore.Spec{Kind: segstore.Next}); err == nil && requested > end {
			s.ReportStartAhead(stream, sub.properties[propertyName], requested, end)
		}
	})
}

// ReportStartAhead gives the notice StartAhead. The consumer's name may be empty. Any goroutine may call it.
func (c *Client) ReportStartAhead(stream *catalog.Stream, consumerName string, requested, end chunk.Offset) {
	text := fmt.Sprintf("%s subscribed to %q in %q at offset %d when it ended at %d", c.name, stream.Name, stream.VHost, requested, end)
	subject := notices.Subject{Stream: uint64(stream.Incarnation), Name: consumerName}
	c.config.Notices.Report(StartAhead, subject, func(fmt.Stringer) fmt.Stringer { return notices.Text(text) })
}
