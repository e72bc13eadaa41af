package amqp

import (
	"cmp"
	"crypto/rand"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/cursor"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire/amqp091"
)

// The arguments of basic.consume.
const (
	argumentOffset     = "x-stream-offset"
	argumentFilter     = "x-stream-filter"
	argumentUnfiltered = "x-stream-match-unfiltered"
	argumentTracking   = "x-stream-automatic-offset-tracking"
	argumentReference  = "x-stream-offset-reference"
)

const (
	// consumersMax bounds the consumers of a connection. It allows one on each channel.
	consumersMax = channelsMax
	// filtersMax bounds the filter values of a consumer, as on the stream port.
	filtersMax = 1024
	// A consumer counts as consumerBytes of memory, and its arguments as a multiple of their size.
	consumerBytes, argumentsWeight = 2 << 10, 4
)

// consumer is one basic.consume.
type consumer struct {
	id           int
	tag          string
	channel      *channel
	stream       *catalog.Stream // as it was at the start
	consumerLog  *route.ConsumerLog
	prefetch     int
	consumerName string // its offset is stored under this name, unless it is empty
	resumeUser   string // see broker.NamedConsumer
	shown        map[string]string
	bytes        int // the memory charged for it
	unfollow     func()
	redeliver    func()       // see resume.go
	requeuedEnd  chunk.Offset // follows the message that its last connection has requeued, or is 0
	// staysUntil is the earliest time at which the node may send the consumer to another node.
	staysUntil time.Time

	// Guarded by outbox.mu; see schedule.go.
	phase    phase
	live     bool // it has started, and not ended
	advanced bool // the commit has advanced since the writer last began to serve it
	caughtUp bool // it has read all that is committed, so only an advance queues it
	window   window
	consumed uint64
	skipped  uint64    // messages that the filter has left out
	activeAt time.Time // of its start, or its last delivery or ack, nack or reject

	retentionCheck *time.Timer // see retention.go; also guarded by outbox.mu

	resumeAt chunk.Offset // the offset after the one that it has stored last; see offsetStore

	cursor cursor.Cursor // owned by the writer once the consumer has started
}

func (ch *channel) qos(q *amqp091.BasicQos) error {
	switch {
	case q.PrefetchSize != 0:
		return raise(amqp091.NotImplemented, "a prefetch size is not supported: set only the prefetch count")
	case q.Global:
		ch.sharesPrefetch = q.PrefetchCount != 0
	default:
		ch.prefetch = q.PrefetchCount
		ch.sharesPrefetch = false // as in RabbitMQ
	}
	return nil
}

func (s *session) consume(ch *channel, q *amqp091.BasicConsume) error {
	name := cmp.Or(q.Queue, ch.lastQueue)
	if name == replyQueue {
		return raise(amqp091.PreconditionFailed, "Millrace has only streams, and no direct reply-to")
	}
	if err := s.rules().Require(catalog.Read, name); err != nil {
		return err
	}
	stream, err := s.findStream(name)
	resumes := s.resumes(q.Arguments)
	switch {
	case err != nil:
		return err
	case q.NoAck:
		return raise(amqp091.NotImplemented, "stream %q does not support automatic acknowledgement: acks are a consumer's credit", name)
	case ch.prefetch == 0 && !resumes:
		return raise(amqp091.PreconditionFailed, "consumer prefetch count is not set for stream %q: call basic.qos first", name)
	case ch.sharesPrefetch:
		return raise(amqp091.NotImplemented, "stream %q does not support a global prefetch count: set one for each consumer", name)
	case s.out.consumer(ch, q.Tag) != nil:
		return raise(amqp091.NotAllowed, "consumer tag %q is in use on channel %d", q.Tag, ch.id)
	case s.out.consumerCount() >= consumersMax:
		return raise(amqp091.PreconditionFailed, "a connection may have %d consumers, including cancelled ones with unacknowledged messages", consumersMax)
	}
	c := &consumer{tag: q.Tag, channel: ch, stream: stream, prefetch: int(cmp.Or(ch.prefetch, resumePrefetch)), shown: shown(q.Arguments)}
	c.cursor.Wake = func() { s.out.advanced(c) }
	c.redeliver = func() { s.redeliver(c, s.out.sentEnds(), 0) }
	if err := s.place(c, q.Arguments, resumes); err != nil {
		return err
	}
	c.window.redelivers = c.consumerName != "" && s.hasResumeTag()
	c.window.scan.From = c.resumeAt
	if offset, ok := s.requeues.take(stream.Incarnation, c.consumerName); ok {
		c.requeuedEnd = offset + 1
	}
	if c.tag == "" {
		c.tag = "amq.ctag-" + rand.Text()
	}
	delete(c.shown, argumentFilter)
	c.shown["name"] = cmp.Or(c.consumerName, c.tag)
	if c.shown["name"] != c.tag {
		c.shown["consumer_tag"] = c.tag
	}
	c.staysUntil = s.client.StaysUntil(stream.Incarnation)
	c.bytes = consumerBytes + argumentsWeight*len(q.Arguments) + c.cursor.Filter.Bytes()

	c.unfollow = s.client.Follow(stream.Incarnation, c.consumerLog, c.cursor.Wake, func() { s.recheck(c) })
	s.out.start(c, q.NoWait)
	if c.consumerName != "" {
		s.watchRetention(c)
	}
	s.recheck(c) // a change may have come before the consumer was live
	return nil
}

// place reads a consumer's arguments, and finds where it starts.
func (s *session) place(c *consumer, arguments amqp091.Table, resumes bool) (err error) {
	spec, err := specOf(arguments, time.Now())
	if err != nil {
		return err
	}
	if c.cursor.Filter, err = filterOf(arguments); err != nil {
		return err
	}
	if resumes {
		c.consumerName, err = s.resumeName()
		c.resumeUser = s.client.User()
		spec = segstore.Spec{Kind: segstore.First}
	} else {
		c.consumerName, err = consumerNameOf(arguments, c.tag)
	}
	if err != nil {
		return err
	}
	name := c.stream.Name
	if c.consumerLog, err = s.client.Streams().OpenConsumerLog(name); err != nil {
		return err
	}
	if err = s.openCursor(c, spec); err != nil {
		c.consumerLog.Release()
	}
	return err
}

// openCursor places a consumer; see broker.DecideStart.
func (s *session) openCursor(c *consumer, spec segstore.Spec) error {
	action := broker.StartAsAsked
	if c.consumerName != "" {
		stored, known, err := s.storedOffset(c)
		if err != nil {
			return err
		}
		if action = broker.DecideStart(broker.AMQPConsumer, spec.Kind, stored, known); action == broker.StartAfterStored {
			spec = broker.SpecAfter(stored)
			c.resumeAt = spec.Offset
		}
	}
	streams := s.client.Streams()
	start, err := streams.AwaitLeader(func() (route.Start, error) { return streams.Router.FindStart(streams.Waiter, c.consumerLog, spec) })
	if err != nil {
		return err
	}
	if err := c.cursor.Open(c.consumerLog, start, spec.Offset); err != nil {
		return err
	}
	switch {
	case action != broker.StoreStart:
	case spec.Kind == segstore.First:
		err = s.storeFirstAsStart(c)
	default:
		err = s.storeStart(c, start)
	}
	if err != nil {
		c.cursor.Drop()
	}
	return err
}

// storeFirstAsStart gives a consumer that fails at its first message a lag between its connections too.
func (s *session) storeFirstAsStart(c *consumer) error {
	first, err := s.firstOffset(c)
	if err != nil {
		return err
	}
	return s.storeStartAt(c, first)
}

// storeStart stores the start offset for a relative start such as "next", which would resolve to a
// later message next time. Otherwise a consumer that ends before its first ack would never get its
// first messages again.
func (s *session) storeStart(c *consumer, start route.Start) error {
	switch {
	case start.Spec.Kind == segstore.AtOffset:
		c.resumeAt = start.Spec.Offset
	case start.Ahead:
		return route.ErrUnavailable // no node can tell which offset has that time
	default:
		_, next := c.consumerLog.Committed()
		c.resumeAt = min(c.cursor.Offset(), next) // uncommitted messages may be truncated
		if start.Spec.Kind == segstore.AtTimestamp && c.cursor.Pending() && c.resumeAt < next {
			// The reader has yet to search the bucket.
			found, err := s.client.Streams().AskReplicas(c.stream.Name, func(t *route.Target) (chunk.Offset, error) { return t.ResolveReadable(start.Spec) })
			if err != nil {
				return err
			}
			c.resumeAt = min(found, next)
		}
	}
	if c.resumeAt < start.Deleted.Before { // or else the consumer would seem to have missed the deleted messages
		first, err := s.firstOffset(c)
		if err != nil {
			return err
		}
		c.resumeAt = max(c.resumeAt, first)
	}
	return s.storeStartAt(c, c.resumeAt)
}

// consumerNameOf returns the consumer name under which offsets are stored, or "" if none are stored.
func consumerNameOf(arguments amqp091.Table, tag string) (string, error) {
	automatic, err := flagOf(arguments, argumentTracking)
	_, decided := arguments.Get(argumentTracking)
	value, named := arguments.Get(argumentReference)
	consumerName, _ := value.Text()
	switch {
	case err != nil:
		return "", err
	case named && (consumerName == "" || len(consumerName) > tracking.ReferenceLengthMax):
		return "", raise(amqp091.PreconditionFailed, "%s must be a string of 1 to %d bytes", argumentReference, tracking.ReferenceLengthMax)
	case named && decided && !automatic:
		return "", raise(amqp091.PreconditionFailed, "%s stores offsets, so %s can't be false", argumentReference, argumentTracking)
	case named || !automatic:
		return consumerName, nil
	case tag == "":
		return "", raise(amqp091.PreconditionFailed, "%s needs a consumer tag that stays the same at each start, or %s", argumentTracking, argumentReference)
	}
	return tag, nil
}

// specOf reads where a consumer wants to start.
func specOf(arguments amqp091.Table, now time.Time) (segstore.Spec, error) {
	value, given := arguments.Get(argumentOffset)
	text, _ := value.Text()
	offset, isNumber := value.Int()
	age, isAge := catalog.ParseAge(text)
	at := func(seconds int64) segstore.Spec {
		return segstore.Spec{Kind: segstore.AtTimestamp, Timestamp: chunk.Timestamp(max(seconds, 0) * 1000)}
	}
	switch {
	case !given, value.Type == amqp091.Void, text == "next":
		return segstore.Spec{Kind: segstore.Next}, nil
	case text == "first":
		return segstore.Spec{Kind: segstore.First}, nil
	case text == "last":
		return segstore.Spec{Kind: segstore.Last}, nil
	case isNumber:
		return segstore.Spec{Kind: segstore.AtOffset, Offset: chunk.Offset(max(offset, 0))}, nil
	case isAge:
		return at(now.Unix() - age), nil
	case value.Type == amqp091.Timestamp:
		return at(min(int64(value.Bits()), math.MaxInt64/1000)), nil
	}
	return segstore.Spec{}, raise(amqp091.PreconditionFailed,
		"%s must be first, last, next, an integer, a timestamp, or an age such as 7D", argumentOffset)
}

// filterOf reads a consumer's filter.
func filterOf(arguments amqp091.Table) (f cursor.Filter, _ error) {
	unfiltered, err := flagOf(arguments, argumentUnfiltered)
	filter, given := arguments.Get(argumentFilter)
	if err != nil || !given {
		return f, err
	}
	items := []amqp091.Value{filter}
	if filter.Type == amqp091.Array {
		items = slices.Collect(filter.Items())
	}
	var values []string
	for _, item := range items {
		text, ok := item.Text()
		if !ok || len(items) > filtersMax {
			return f, raise(amqp091.PreconditionFailed, "%s must be a string, or an array of up to %d strings", argumentFilter, filtersMax)
		}
		values = append(values, text)
	}
	if f, err = cursor.NewFilter(values, unfiltered); err != nil {
		return f, raise(amqp091.PreconditionFailed, "%v", err)
	}
	return f, nil
}

// flagOf reads a boolean. Settings files can often give only text, so that counts too.
func flagOf(arguments amqp091.Table, name string) (bool, error) {
	value, given := arguments.Get(name)
	on, isFlag := value.Bool()
	text, _ := value.Text()
	if given && !isFlag && text != "true" && text != "false" {
		return false, raise(amqp091.PreconditionFailed, "%s must be a boolean", name)
	}
	return on || text == "true", nil
}

// settle handles an ack, nack or reject, which returns prefetch credit. The next flush wakes the
// writer, and stores the offsets.
func (s *session) settle(ch *channel, q settlement) error {
	s.credited = true
	if !s.out.settle(ch, q, s.offsets.advance) {
		return raise(amqp091.PreconditionFailed, "unknown delivery tag %d", q.tag)
	}
	return nil
}

// requeueAll carries out basic.recover, which is a basic.nack of everything.
func (s *session) requeueAll(ch *channel, requeue bool) error {
	if !requeue {
		return raise(amqp091.NotImplemented, "requeue=false")
	}
	return s.settle(ch, settlement{multiple: true, requeue: true})
}

// endConsumers ends consumers at the client's request. It then waits until the offsets that the connection has stored
// reach their leaders. Otherwise a consumer that takes over through another node could resume from an older offset.
func (s *session) endConsumers(consumers ...*consumer) {
	for _, c := range consumers {
		if s.out.end(c, nil) {
			c.unfollow()
		}
	}
	s.offsets.await()
}

// recheck cancels a consumer whose stream is deleted or forbidden. Nothing else cancels one, because
// libraries take basic.cancel as final, and recover only from a lost connection. Elections and moves don't
// affect a consumer, because its route.ConsumerLog switches to another replica. Any goroutine may call recheck.
func (s *session) recheck(c *consumer) (goesOn bool) {
	now, exists := s.client.Directory().View().Incarnation(c.stream.Incarnation)
	switch {
	case !exists || now.Name != c.stream.Name || !s.client.May(catalog.Read, now.Name):
		if s.out.end(c, &amqp091.BasicCancel{Tag: c.tag, NoWait: true}) {
			c.unfollow()
		}
	case c.consumerLog.Err() != nil:
		s.sendAway(c, "this node reaches no replica that it can read")
	default:
		return true
	}
	return false
}

// logFailed handles a consumer that can't read its stream. The writer calls it.
func (s *session) logFailed(c *consumer, err error) {
	if s.recheck(c) {
		s.client.Log().Warn("consumer lost its log", "stream", c.stream.Name, "error", err)
		s.sendAway(c, "this node can't read it")
	}
}

// sendAway closes the connection of a live consumer, so that the client tries another node.
func (s *session) sendAway(c *consumer, why string) {
	if s.out.end(c, nil) {
		c.unfollow()
		s.dismissFor(c.stream.Name, why)
	}
}
