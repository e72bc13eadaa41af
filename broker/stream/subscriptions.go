package stream

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker/cursor"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
)

// subscription is one consumer of a connection: a reader of the log, and the client's credit.
type subscription struct {
	id          uint8
	use         *streamUse
	consumerLog *route.ConsumerLog
	properties  map[string]string
	filter      cursor.Filter
	bytes       int          // the memory charged for it
	member      *member      // nil unless it is a single active consumer
	timeline    int64        // the only one that it may read, or 0 for any
	resumedAt   chunk.Offset // the offset that it has asked for, if it has no name; otherwise 0
	slot        slot
	staysUntil  time.Time // the earliest time at which the node may send the consumer away

	coalesces     bool
	builtBytesMax int // bounds the frames that are built for it

	// Guarded by outbox.mu; see deliver_schedule.go.
	phase  phase
	credit int
	closed bool
	halted bool // it gets no more turns, because a pause has postponed its removal
	// creditEnded is when the credit last reached 0, or the deliveries began.
	creditEnded time.Time
	// caughtUp means that the reader has passed the commit, so the next advance will queue it.
	// Credit must not queue it sooner, or busy readers would bypass socket.Waker.
	caughtUp   bool
	held       bool         // it is within startHold of the answer to Subscribe
	attached   bool         // it gets deliveries; a member does only while it is active
	stopNotice wire.Command // to be sent after the writer's current turn of deliveries, the reader's last

	// Owned by the writer while the phase is running, and otherwise guarded by outbox.mu.
	reader   *segstore.Reader // nil for an inactive member; an unused placeholder while the replica lags behind start
	start    route.Start
	firstEnd chunk.Offset // the stream's committed end at the reader's first turn
	jumps    uint64       // how many of the reader's skips over deleted messages are already counted
	loggedAt time.Time    // when a jump was last logged

	// Owned by the writer.
	rate   creditRate
	cursor *cursor.Cursor // takes reader over at its first turn, if the filter has an expression

	readTo atomic.Int64 // the reader's offset after its last turn

	// For operators.
	progress    progress
	creditsLeft atomic.Int64
	consumed    atomic.Uint64 // records
	skipped     atomic.Uint64 // records that the filter has left out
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

func (s *session) subscribe(q *wire.Subscribe) error {
	sub, err := s.addSubscription(q)
	if err == nil && sub.member != nil {
		err = s.joinGroup(sub)
	}
	if errors.Is(err, errGroupUnknown) || errors.Is(err, wait.ErrStopping) || errors.Is(err, wait.ErrClosed) {
		return err
	}
	if !s.reply(q, q.Correlation, err) {
		return nil
	}
	s.disconnectIfFenced(q.Stream) // the stream may have changed before the subscription was registered

	s.out.start(sub, min(int(q.Credit), s.config.Credit)) // only now, so that the answer leaves first
	if err := sub.consumerLog.Err(); err != nil {
		s.uses.fail(sub, err) // the ConsumerLog ran out of replicas before the subscription was registered
	}
	s.recheckUnless(s.May(catalog.Read, q.Stream))
	return nil
}

// addSubscription makes its checks in RabbitMQ's order, so that clients get the same codes.
func (s *session) addSubscription(q *wire.Subscribe) (*subscription, error) {
	name, _ := q.Properties.Get(propertyName)
	switch {
	case s.uses.subscriptionCount() >= s.config.Subscriptions:
		return nil, fmt.Errorf("%w: stream.subscriptions_per_connection is %d", errTooMany, s.config.Subscriptions)
	case !s.May(catalog.Read, q.Stream):
		return nil, errAccess
	case len(name) > tracking.ReferenceLengthMax:
		return nil, errReferenceTooLong
	case countProperties(q.Properties) > propertiesMax:
		return nil, fmt.Errorf("%w: %d properties of a subscription, at most %d", errTooMany, q.Properties.Len(), propertiesMax)
	}
	idInUse := s.uses.subscription(q.SubscriptionID) != nil
	defer s.Quota().EndReservation()
	if err := s.Quota().ReserveChannel(s.view()); err != nil {
		return nil, err
	}
	consumerLog, err := s.streams.OpenConsumerLog(q.Stream)
	if err != nil {
		return nil, err
	}
	if idInUse {
		consumerLog.Release()
		return nil, errSubscriptionInUse
	}
	sub, err := s.openSubscription(q, consumerLog)
	if err != nil {
		consumerLog.Release()
	}
	return sub, err
}

// openSubscription creates a subscription and registers it.
func (s *session) openSubscription(q *wire.Subscribe, consumerLog *route.ConsumerLog) (*subscription, error) {
	view := s.view()
	filter, err := filterOf(q.Properties)
	if err != nil {
		return nil, err
	}
	use, err := s.uses.reserve(q.Stream)
	if err != nil {
		return nil, err
	}
	sub := &subscription{
		id: q.SubscriptionID, use: use, consumerLog: consumerLog, properties: shownProperties(q.Properties),
		slot: slot{s.Quota(), s.CountConsumers}, staysUntil: s.StaysUntil(use.stream.Incarnation),
		filter: filter, coalesces: coalesces(s.config.Coalesce, view, q.Properties), builtBytesMax: min(builtBytesMax, int(s.handshake.frameMax)),
	}
	sub.bytes = subscriptionBytes + propertiesBytes(sub.properties, q.Properties.Len()) + filter.Bytes()
	sub.last.Store(-1)
	if single, _ := q.Properties.Get(propertySAC); single == "true" {
		sub.member, err = s.newMember(sub, q) // it gets its reader when it becomes active
	}
	if err == nil {
		err = s.admit(sub, q)
	}
	if err == nil && sub.member == nil {
		name, _ := q.Properties.Get(propertyName)
		sub.reader, sub.start, err = s.openReader(sub, name, q.Offset, route.AtEnd)
		if name == "" {
			sub.resumedAt = sub.start.Requested
		}
	}
	if err != nil {
		s.uses.cancel(use)
		return nil, err
	}
	if !s.uses.addSubscription(sub) {
		if sub.reader != nil {
			sub.reader.Close()
		}
		return nil, route.ErrStreamMissing
	}
	sub.slot.take()
	return sub, nil
}

// shownProperties returns the properties that operators see. It leaves out the filter values and Millrace's own.
func shownProperties(properties wire.Properties) map[string]string {
	kept := map[string]string{}
	size := 0
	for key, value := range properties.All() {
		size += len(key) + len(value)
		if size > shownBytesMax {
			break
		}
		if !strings.HasPrefix(key, propertyFilter) && key != wire.PropertyTimeline && key != wire.PropertyCoalesce {
			kept[strings.Clone(key)] = strings.Clone(value)
		}
	}
	return kept
}

// propertiesBytes is the memory for the shown properties, and for the hashes of the filter values among all.
func propertiesBytes(shown map[string]string, all int) int {
	const perShown, perHash = 64, 16
	bytes := perHash * all
	for key, value := range shown {
		bytes += perShown + len(key) + len(value)
	}
	return bytes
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

// filterOf reads a subscription's filter.
func filterOf(properties wire.Properties) (cursor.Filter, error) {
	var values []string
	unfiltered := false
	for key, value := range properties.All() {
		switch {
		case strings.HasPrefix(key, propertyFilter):
			values = append(values, value)
		case key == propertyUnmatched:
			unfiltered = value == "true"
		}
	}
	return cursor.NewFilter(values, unfiltered)
}

// credit allows more chunks. It is answered only with an error. As in RabbitMQ, the number is
// signed, and a negative one takes credit away.
func (s *session) credit(q *wire.Credit) error {
	code := wire.CodeSubscriptionIDDoesNotExist
	if sub := s.uses.subscription(q.SubscriptionID); sub != nil {
		if s.out.addCredit(sub, int(int16(q.Credit)), s.config.Credit) || sub.member == nil {
			return nil
		}
		code = wire.CodePreconditionFailed // an inactive member keeps the credit all the same
	}
	s.port.stats.count(code)
	s.out.answer(&wire.CreditResponse{Code: code, SubscriptionID: q.SubscriptionID})
	return nil
}

func (s *session) unsubscribe(q *wire.Unsubscribe) error {
	code := wire.CodeSubscriptionIDDoesNotExist
	sub := s.uses.subscription(q.SubscriptionID)
	s.awaitStores(sub)
	if sub != nil && s.uses.takeSubscription(sub) {
		s.uses.close(nil, []*subscription{sub})
		code = wire.CodeOK
	}
	if s.uses.forgetDropped(q.SubscriptionID) {
		code = wire.CodeOK
	}
	s.respond(q.Key(), q.Correlation, code)
	return nil
}

// countProperties leaves out the one that Millrace's client adds to those of every application.
func countProperties(all wire.Properties) int {
	if _, added := all.Get(wire.PropertyCoalesce); added {
		return all.Len() - 1
	}
	return all.Len()
}
