package broker

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// RabbitMQ's clients resubscribe at the offset in their memory, even if the stream was deleted and created again. They
// then drop its messages up to that offset. No stored offset needs to show that, so the node remembers the subscription.

const (
	// aheadReportedFor gives an alert time to fire, and an operator time to look.
	aheadReportedFor = 15 * time.Minute
	// aheadReportsMax is as many as a status names.
	aheadReportsMax = 5
)

// startsAhead has the latest subscriptions that began beyond their stream's end, one for each stream.
type startsAhead struct {
	mu   sync.Mutex
	list []startAhead
}

type startAhead struct {
	stream chunk.Incarnation
	text   string
	at     time.Time
}

func (s *startsAhead) add(start startAhead) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = append(slices.DeleteFunc(s.list, func(old startAhead) bool { return old.stream == start.stream }), start)
	s.list = s.list[max(0, len(s.list)-aheadReportsMax):]
}

// StartsAhead describes the recent subscriptions that began beyond their stream's end.
func (b *Broker) StartsAhead() (texts []string) {
	b.startsAhead.mu.Lock()
	defer b.startsAhead.mu.Unlock()
	for _, start := range b.startsAhead.list {
		if _, exists := b.directory.View().Incarnation(start.stream); exists && time.Since(start.at) < aheadReportedFor {
			texts = append(texts, start.text)
		}
	}
	return texts
}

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
			text := fmt.Sprintf("%s subscribed to %q in %q at offset %d when it ended at %d", s.name, stream.Name, stream.VHost, requested, end)
			s.broker.startsAhead.add(startAhead{stream: stream.Incarnation, text: text, at: time.Now()})
		}
	})
}
