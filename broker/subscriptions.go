package broker

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// subscription is one consumer of a connection: a reader of the log, and the client's credit.
type subscription struct {
	session    *session
	id         uint8
	use        *streamUse
	replica    Replica // on this node
	properties map[string]string
	matcher    chunk.Matcher
	filtered   bool
	member     *member // nil unless it is a single active consumer

	// Guarded by outbox.mu; see schedule.go.
	phase  phase
	credit int
	closed bool
	// caughtUp means that the reader has passed the commit, so the next advance will queue it.
	// Credit must not queue it sooner, or busy readers would bypass socket.Waker.
	caughtUp bool
	// unanswered is true until the writer has taken the answer to Subscribe. Some clients fail if
	// the first Deliver arrives in the same write.
	unanswered bool
	attached   bool         // it gets deliveries; a member does only while it is active
	stopNotice wire.Command // to be sent after the running turn, which is the reader's last

	// Owned by the writer while the phase is running, and otherwise guarded by outbox.mu.
	reader   *segstore.Reader // nil for an inactive member; an unused placeholder while start.Ahead
	start    route.Start
	jumps    uint64    // of the reader, as far as they are counted
	loggedAt time.Time // when a jump was last logged

	// For operators.
	creditsLeft atomic.Int64
	consumed    atomic.Uint64 // records
	last        atomic.Int64  // last offset sent, or -1
}

// The properties of a subscription that the broker interprets.
const (
	propertyName        = "name"
	propertySAC         = "single-active-consumer"
	propertySuperStream = "super-stream"
	propertyFilter      = "filter."
	propertyUnmatched   = "match-unfiltered"
)

const (
	// propertiesMax bounds the number of a subscription's properties, including filter values.
	propertiesMax = 1024
	// shownBytesMax bounds how much of them is kept for operators.
	shownBytesMax = 4 << 10
)

// subscriptions are the subscriptions of one connection.
type subscriptions struct {
	session *session
	byID    map[uint8]*subscription // guarded by session.mu
}

func (ss *subscriptions) find(id uint8) *subscription {
	ss.session.mu.Lock()
	defer ss.session.mu.Unlock()
	return ss.byID[id]
}

func (ss *subscriptions) all() []*subscription {
	ss.session.mu.Lock()
	defer ss.session.mu.Unlock()
	return slices.Collect(maps.Values(ss.byID))
}

func (ss *subscriptions) count() int {
	ss.session.mu.Lock()
	defer ss.session.mu.Unlock()
	return len(ss.byID)
}

func (ss *subscriptions) subscribe(q *wire.Subscribe) error {
	s := ss.session
	sub, err := ss.add(q)
	if err == nil && sub.member != nil {
		err = sub.member.join()
	}
	if errors.Is(err, errGroupUnknown) || errors.Is(err, wait.ErrStopping) || errors.Is(err, wait.ErrClosed) {
		return err
	}
	if !s.reply(q, q.Correlation, err) {
		return nil
	}
	s.out.start(sub, min(int(q.Credit), s.config.Credit)) // only now, so that the answer leaves first
	s.recheckUnless(s.access.may(catalog.Read, q.Stream))
	if sub.member != nil {
		s.out.cut() // the first ConsumerUpdate must not share a write with the answer either
		sub.member.start()
	}
	return nil
}

// add makes its checks in RabbitMQ's order, so that clients get the same codes.
func (ss *subscriptions) add(q *wire.Subscribe) (*subscription, error) {
	s := ss.session
	name, _ := q.Properties.Get(propertyName)
	switch {
	case ss.count() >= s.config.Subscriptions:
		return nil, fmt.Errorf("%w: stream.subscriptions_per_connection is %d", errTooMany, s.config.Subscriptions)
	case !s.access.may(catalog.Read, q.Stream):
		return nil, errAccess
	case len(name) > referenceMax:
		return nil, errReferenceTooLong
	case q.Properties.Len() > propertiesMax:
		return nil, fmt.Errorf("%w: %d properties of a subscription, at most %d", errTooMany, q.Properties.Len(), propertiesMax)
	}
	idInUse := ss.find(q.SubscriptionID) != nil
	defer s.quota.EndReservation()
	if err := s.quota.ReserveChannel(s.broker.directory.View()); err != nil {
		return nil, err
	}
	replica, err := awaitStream(s, func() (Replica, error) { return s.broker.router.Local(s.access.vhost, q.Stream) })
	if err != nil {
		return nil, err
	}
	if idInUse {
		return nil, errSubscriptionInUse
	}
	return ss.open(q, replica)
}

// open creates a subscription and registers it.
func (ss *subscriptions) open(q *wire.Subscribe, replica Replica) (*subscription, error) {
	s := ss.session
	use, err := s.uses.reserve(q.Stream)
	if err != nil {
		return nil, err
	}
	sub := &subscription{session: s, id: q.SubscriptionID, use: use, replica: replica, properties: shownProperties(q.Properties)}
	sub.matcher, sub.filtered = matcherOf(q.Properties)
	sub.last.Store(-1)
	if single, _ := q.Properties.Get(propertySAC); single == "true" {
		sub.member, err = newMember(sub, q) // it gets its reader when it becomes active
	} else {
		sub.reader, sub.start, err = sub.openReader(q.Offset)
	}
	if err != nil {
		s.uses.cancel(use)
		return nil, err
	}
	if !s.uses.attach(use, func() {
		ss.byID[sub.id] = sub
		use.subscriptions++
		if use.unwatch == nil {
			use.unwatch = s.broker.waker.Watch(use.stream.Incarnation, replica.Watch, func() { s.out.advanced(use) })
		}
	}) {
		if sub.reader != nil {
			sub.reader.Close()
		}
		return nil, route.ErrStreamMissing
	}
	s.broker.stats.consumers.Add(1)
	s.quota.ChannelOpened()
	return sub, nil
}

// openReader opens a reader at the position that the client asks for. If the local replica has not
// reached it, the reader is a placeholder until startIfReached replaces it.
func (sub *subscription) openReader(spec wire.OffsetSpec) (*segstore.Reader, route.Start, error) {
	s := sub.session
	start, err := awaitLeader(s, func() (route.Start, error) {
		return s.broker.router.FindStart(&s.waiter, sub.use.stream.Incarnation, sub.replica, specOf(spec))
	})
	if err != nil {
		return nil, start, err
	}
	at := start.Spec
	if start.Ahead {
		at = segstore.Spec{Kind: segstore.Next}
	}
	reader, err := sub.replica.Attach(at)
	return reader, start, err
}

// shownProperties returns the properties that operators see. It leaves out the filter values.
func shownProperties(properties wire.Properties) map[string]string {
	kept, size := map[string]string{}, 0
	for key, value := range properties.All() {
		size += len(key) + len(value)
		if size > shownBytesMax {
			break
		}
		if !strings.HasPrefix(key, propertyFilter) {
			kept[strings.Clone(key)] = strings.Clone(value)
		}
	}
	return kept
}

// specOf translates a client's offset specification for the log.
func specOf(spec wire.OffsetSpec) segstore.Spec {
	switch spec.Type {
	case wire.OffsetFirst:
		return segstore.Spec{Kind: segstore.First}
	case wire.OffsetLast:
		return segstore.Spec{Kind: segstore.Last}
	case wire.OffsetAt:
		return segstore.Spec{Kind: segstore.AtOffset, Offset: chunk.Offset(spec.Offset)}
	case wire.OffsetTimestamp:
		return segstore.Spec{Kind: segstore.AtTimestamp, Timestamp: chunk.Timestamp(spec.Timestamp)}
	}
	return segstore.Spec{Kind: segstore.Next}
}

// matcherOf reads a subscription's filter. Without filter values, the subscription is not filtered.
func matcherOf(properties wire.Properties) (matcher chunk.Matcher, filtered bool) {
	var values [][]byte
	unfiltered := false
	for key, value := range properties.All() {
		switch {
		case strings.HasPrefix(key, propertyFilter):
			values = append(values, []byte(value))
		case key == propertyUnmatched:
			unfiltered = value == "true"
		}
	}
	if len(values) == 0 {
		return chunk.Matcher{}, false
	}
	return chunk.NewMatcher(values, unfiltered), true
}

// credit allows more chunks. It is answered only with an error.
func (ss *subscriptions) credit(q *wire.Credit) error {
	s, code := ss.session, wire.CodeSubscriptionIDDoesNotExist
	if sub := ss.find(q.SubscriptionID); sub != nil {
		if s.out.addCredit(sub, int(q.Credit), s.config.Credit) || sub.member == nil {
			return nil
		}
		code = wire.CodePreconditionFailed // an inactive member keeps the credit all the same
	}
	s.broker.stats.count(code)
	s.out.answer(&wire.CreditResponse{Code: code, SubscriptionID: q.SubscriptionID})
	return nil
}

func (ss *subscriptions) unsubscribe(q *wire.Unsubscribe) error {
	code := wire.CodeSubscriptionIDDoesNotExist
	sub := ss.find(q.SubscriptionID)
	ss.session.awaitStores(sub)
	if sub != nil && ss.take(sub) {
		ss.close(sub)
		code = wire.CodeOK
	}
	ss.session.respond(q.Key(), q.Correlation, code)
	return nil
}

// take frees a subscription's id. It returns false if the subscription was removed already.
func (ss *subscriptions) take(sub *subscription) bool {
	ss.session.mu.Lock()
	defer ss.session.mu.Unlock()
	if ss.takeLocked(sub.use, sub.is) == nil {
		return false
	}
	ss.session.uses.pruneLocked(sub.use)
	return true
}

func (sub *subscription) is(other *subscription) bool { return sub == other }

// takeLocked frees the ids of the selected subscriptions of a stream, and returns them for close.
func (ss *subscriptions) takeLocked(use *streamUse, selected func(*subscription) bool) (taken []*subscription) {
	for id, sub := range ss.byID {
		if sub.use == use && selected != nil && selected(sub) {
			delete(ss.byID, id)
			use.subscriptions--
			taken = append(taken, sub)
		}
	}
	return taken
}

// close ends subscriptions whose ids are free already, and removes them from their groups.
func (ss *subscriptions) close(taken ...*subscription) {
	for _, sub := range taken {
		sub.release()
	}
	ss.session.broker.groups.leave(taken)
}

// release ends the deliveries, and frees what the subscription holds on this node.
func (sub *subscription) release() {
	s := sub.session
	if reader := s.out.remove(sub); reader != nil {
		reader.Close()
	}
	if sub.member != nil {
		s.mu.Lock()
		s.updates.cancelLocked(sub.member)
		s.mu.Unlock()
	}
	s.broker.stats.consumers.Add(-1)
	s.quota.ChannelClosed()
}

// fail drops a subscription that can't go on. The MetadataUpdate makes the client subscribe again.
func (sub *subscription) fail(cause error) {
	s, stream := sub.session, sub.use.stream
	if _, exists := s.broker.directory.View().Incarnation(stream.Incarnation); !exists {
		s.uses.drop(stream.Incarnation, everything) // the stream is deleted, so one notice covers all
		return
	}
	s.config.Log.Warn("subscription lost its log", "connection", s.name, "stream", stream.Name, "error", cause)
	s.uses.drop(stream.Incarnation, selection{subscription: sub.is})
}
