package whole

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// This file has processes that act as RabbitMQ's Java library does. They subscribe or declare again after a
// MetadataUpdate or a lost connection, and give up for good if that gets "access refused".

const (
	javaUser   = "spring" // also its password
	javaStream = "j0"
	// javaRecoveryDelay is shorter than the library's 5 s, so that a short loss of a permission meets a recovery.
	javaRecoveryDelay = time.Second
)

// javaApp is a named publisher, a consumer and a group of two, with a user and a stream of their own.
type javaApp struct {
	flow            *flow
	consumer, group *javaReader
	missing         atomic.Pointer[revocation] // nil unless every node must refuse
}

// javaReader is a consumer or a group that keeps its position in a database of its own.
type javaReader struct {
	progress
	app     *javaApp
	isGroup bool
	next    atomic.Uint64
	active  sync.Map // tells for the connection of each member whether that takes itself for active
}

// A javaSession subscribes or declares, and works until ctx ends. It passes end to the library. It returns an error
// only if it could not begin.
type javaSession func(ctx context.Context, end context.CancelCauseFunc, in *instance, c *client.Conn) error

// run is a process that begins one session after the other.
func (session javaSession) run(in *instance) error {
	config := in.config(in.life, in.machine)
	config.User = javaUser
	config.Password = javaUser
	config.Heartbeat = 3 * time.Second
	config.Properties = map[string]string{"platform": "Java"}
	var last *client.Conn // of the last session; it stays open, to show whether the node would have kept it
	var lastBegan time.Time
	for again := true; again; again = wait.Sleep(in.signaled, javaRecoveryDelay) {
		began := time.Now()
		c, err := session.attempt(in, config)
		switch {
		case err == nil:
			if last != nil {
				last.Abort()
			}
			last = c
			lastBegan = began
		case client.Code(err) != wire.CodeAccessRefused:
		case last == nil: // its start fails, and the service tries again
			return nil
		case last.Err() != nil && !in.calm.since(lastBegan):
			in.events.add("excused Java clients", 1)
			return nil
		default:
			in.fail("P5: a Java client closes for good, although no fault has ended its connection: %v", err)
			return nil
		}
	}
	return nil
}

// attempt runs a session on a new connection, which it leaves open unless the session could not begin.
func (session javaSession) attempt(in *instance, config client.Config) (*client.Conn, error) {
	ctx, end := context.WithCancelCause(in.signaled)
	defer end(nil)
	c, err := client.DialLeader(ctx, config, javaStream)
	if err != nil {
		return nil, err
	}
	if err := session(ctx, end, in, c); err != nil {
		c.Abort()
		return nil, err
	}
	return c, nil
}

// publish resends refused messages under their ids, but only after a while. So later ids may overtake them.
func (a *javaApp) publish(ctx context.Context, end context.CancelCauseFunc, in *instance, c *client.Conn) error {
	f := a.flow
	var refused atomic.Bool
	p, err := c.DeclarePublisher(ctx, client.PublisherConfig{
		Stream: f.name, Reference: publisherName, Ended: end,
		Confirmed: func(ids []uint64) {
			for _, id := range ids {
				in.events.add("messages", f.confirm(int(id), 1))
			}
		},
		Refused: func([]wire.PublishingError) { refused.Store(true) },
	})
	if err != nil {
		return err
	}
	for next := f.firstUnconfirmed(); wait.Sleep(ctx, around(in.random, f.period)); next = f.sent() + 1 {
		if in.random.IntN(3) == 0 && refused.Swap(false) {
			next = f.firstUnconfirmed()
		}
		fresh := f.sent() + 1
		for _, m := range f.compose(next, fresh-next+1) {
			_ = p.Send(m.PublishingID, client.WrapData(nil, m.Body)) // a failure ends ctx
		}
		_ = p.Flush() // likewise
	}
	return nil
}

func (f *flow) firstUnconfirmed() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, m := range f.messages {
		if m.confirmed.IsZero() {
			return i + 1
		}
	}
	return len(f.messages) + 1
}

func (r *javaReader) consume(ctx context.Context, end context.CancelCauseFunc, in *instance, c *client.Conn) error {
	subscription := client.ConsumerConfig{
		Stream: javaStream, Offset: wire.FromOffset(r.next.Load()), Ended: end,
		Deliver: func(d *client.Delivery) { r.receive(in, entriesOf(d)) },
	}
	if r.isGroup {
		defer r.active.Delete(c)
		subscription.Properties = map[string]string{"name": r.name, "single-active-consumer": "true"}
		subscription.Update = func(active bool) wire.OffsetSpec {
			r.active.Store(c, active)
			return wire.FromOffset(r.next.Load())
		}
	}
	if _, err := c.Subscribe(ctx, subscription); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

func (r *javaReader) receive(in *instance, entries []entry) {
	for _, e := range entries {
		if m := r.app.missing.Load(); m != nil && m.read && e.number > m.sent {
			in.fail("P5: %s gets message %d without the permission to read", r.name, e.number)
		}
		previous, repeated := r.note(in, e.number, location{javaStream, e.offset})
		if mayOverlap := r.isGroup && !in.calm.since(previous.at); repeated && !mayOverlap {
			in.fail("P5: %s gets message %d twice", r.name, e.number)
		}
		r.next.Store(e.offset + 1)
	}
}
