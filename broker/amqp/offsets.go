package amqp

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// scanStoreDelay is how long a position waits to be stored if only skipped chunks have moved it. A filter
// may skip thousands of chunks a second.
const scanStoreDelay = 250 * time.Millisecond

// offsetStore stores the positions of a connection's consumers. Settlements move a position on the reader
// goroutine, and skipped chunks on the writer. Any goroutine may use it.
type offsetStore struct {
	client *broker.Client

	mu      sync.Mutex                 // guards due, delayed and consumer.resumeAt; never held during a wait
	due     map[*consumer]chunk.Offset // the positions that the next flush stores
	delayed bool                       // a timer will flush

	flushing wait.Mutex                 // keeps the stores in order, and guards the fields below
	spare    map[*consumer]chunk.Offset // empty; it takes turns with due
	streams  map[chunk.Incarnation]bool // their stores may still be on the way to the leader
}

func (o *offsetStore) init(client *broker.Client) {
	o.client = client
	o.due = map[*consumer]chunk.Offset{}
	o.spare = map[*consumer]chunk.Offset{}
	o.streams = map[chunk.Incarnation]bool{}
}

// advance notes where a consumer should resume. The caller flushes.
func (o *offsetStore) advance(c *consumer, resumeAt chunk.Offset) {
	if c.consumerName == "" {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if resumeAt > c.resumeAt {
		c.resumeAt = resumeAt
		o.due[c] = resumeAt
	}
}

// advanceSoon is advance for the writer, which must not wait for a flush.
func (o *offsetStore) advanceSoon(c *consumer, resumeAt chunk.Offset) {
	o.advance(c, resumeAt)
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.due) > 0 && !o.delayed {
		o.delayed = true
		time.AfterFunc(scanStoreDelay, func() {
			o.mu.Lock()
			o.delayed = false
			o.mu.Unlock()
			o.flush()
		})
	}
}

// flush passes the positions on to the streams' leaders.
func (o *offsetStore) flush() {
	o.flushing.Lock()
	defer o.flushing.Unlock()
	o.mu.Lock()
	o.due, o.spare = o.spare, o.due
	o.mu.Unlock()
	for c, resumeAt := range o.spare {
		if !o.client.May(catalog.Read, c.stream.Name) {
			continue
		}
		leader, err := o.client.Streams().Router.Storer(o.client.Waiter(), c.stream.VHost, c.stream.Name)
		if err == nil && leader.Stream.Incarnation == c.stream.Incarnation {
			_ = leader.StoreOffset(c.consumerName, resumeAt-1) // AMQP has no answer to an ack
		}
		o.streams[c.stream.Incarnation] = true
	}
	clear(o.spare)
}

// await flushes, and waits a moment for the leaders to take all stores.
func (o *offsetStore) await() {
	o.flush()
	o.flushing.Lock()
	defer o.flushing.Unlock()
	o.client.Streams().AwaitStores(slices.Collect(maps.Keys(o.streams))...)
	clear(o.streams)
}

// NamedConsumers implements broker.Session.
func (s *session) NamedConsumers() (list []broker.NamedConsumer) {
	s.out.mu.Lock()
	defer s.out.mu.Unlock()
	for c := range s.out.consumers {
		if c.consumerName != "" {
			list = append(list, broker.NamedConsumer{Stream: c.stream, Name: c.consumerName, Filter: c.cursor.Filter, ResumeUser: c.resumeUser, Cancelled: !c.live})
		}
	}
	return list
}
