package amqp

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/amqp091"
	"github.com/millrace/millrace/wire/convert"
)

// openBytesMax bounds the batches that a connection fills before it flushes. They are not counted
// as unconfirmed yet, and one message may go to thousands of streams.
const openBytesMax = 256 << 10

// pruneEvery is how often a connection looks for outlets of deleted streams.
const pruneEvery = time.Second

// outlets are the streams that a connection has published to. Only the reader changes them.
type outlets struct {
	client *broker.Client
	out    *outbox

	filling   []*outlet // those with an open batch
	openBytes int
	made      int // numbers the outlets
	prunedIn  *catalog.State
	prunedAt  time.Time
	holdRuns  sync.WaitGroup // the goroutines of outlet.hold
	atRisk    atomic.Int64   // messages without a confirm that have failed or are not committed yet, once for each stream

	mu       sync.Mutex // guards changes of byStream, and other goroutines' reads
	byStream map[chunk.Incarnation]*outlet
}

func (set *outlets) init(client *broker.Client, out *outbox) {
	set.client, set.out, set.byStream = client, out, map[chunk.Incarnation]*outlet{}
}

func (set *outlets) of(stream *catalog.Stream) *outlet {
	o := set.byStream[stream.Incarnation]
	if o == nil {
		o = &outlet{id: set.made, stream: stream.Incarnation, client: set.client, out: set.out, holdRuns: &set.holdRuns, atRisk: &set.atRisk, made: time.Now()}
		set.made++
		set.client.CountPublishers(1)
		set.mu.Lock()
		set.byStream[stream.Incarnation] = o
		set.mu.Unlock()
	}
	return o
}

// add converts a message into the open batch of a stream. It reports whether a flush is due.
func (set *outlets) add(stream *catalog.Stream, to receipt, m *incoming, body, filter []byte) (full bool) {
	o := set.of(stream)
	if o.open == nil {
		o.open = &pendingBatch{outlet: o, name: stream.Name, batch: route.EmptyBatch()}
		o.open.batch.Sink = o.open
		set.filling = append(set.filling, o)
	}
	p, b := o.open, o.open.batch
	const sizeLength = 4 // of a simple entry
	start := len(b.Data)
	b.Data = convert.Append(append(b.Data, 0, 0, 0, 0), m.exchange, m.key, &m.properties, body)
	binary.BigEndian.PutUint32(b.Data[start:], uint32(len(b.Data)-start-sizeLength))
	if len(filter) > 0 || b.Filters != nil {
		p.filters = append(p.filters, filter...)
		b.Filters = append(b.Filters, make([][]byte, len(b.IDs)-len(b.Filters))...)
		b.Filters = append(b.Filters, p.filters[len(p.filters)-len(filter):])
	}
	b.IDs, b.Ends = append(b.IDs, uint64(len(b.IDs))), append(b.Ends, uint32(len(b.Data)))
	p.receipts = to.appendTo(p.receipts)
	if to.channel == nil {
		p.untold++
	}
	set.openBytes += len(b.Data) - start
	return set.openBytes >= openBytesMax
}

// flush sends the open batches. It blocks under back pressure, and can tell the client of an alarm.
// After an error all of them have failed or are sent.
func (set *outlets) flush(tellBlocked bool) (failure error) {
	for _, o := range set.filling {
		p, told := o.open, false
		o.open = nil
		o.published.Add(uint64(len(p.batch.IDs)))
		set.atRisk.Add(p.untold)
		err := set.client.AddBatch(p.batch, p.name, func(reason string) {
			if tellBlocked && !told {
				told = true
				set.out.answer(0, &amqp091.ConnectionBlocked{Reason: reason})
			}
		})
		if failure = cmp.Or(failure, err); failure != nil {
			p.finish(failure)
			continue
		}
		if told {
			set.out.answer(0, &amqp091.ConnectionUnblocked{})
		}
		o.send(p)
	}
	clear(set.filling)
	set.filling, set.openBytes = set.filling[:0], 0
	set.prune()
	return failure
}

// prune closes the outlets of deleted streams.
func (set *outlets) prune() {
	if len(set.byStream) == 0 {
		return
	}
	view := set.client.Directory().View()
	if view == set.prunedIn || time.Since(set.prunedAt) < pruneEvery {
		return
	}
	set.prunedIn, set.prunedAt = view, time.Now()
	for stream, o := range set.byStream {
		if _, exists := view.Incarnation(stream); !exists {
			set.remove(o)
		}
	}
}

func (set *outlets) remove(o *outlet) {
	o.close()
	set.client.CountPublishers(-1)
	set.mu.Lock()
	defer set.mu.Unlock()
	delete(set.byStream, o.stream)
}

// close closes all outlets of a killed connection.
func (set *outlets) close() {
	for _, o := range set.byStream {
		set.remove(o)
	}
	set.holdRuns.Wait()
}

// all returns the outlets. Any goroutine may call it.
func (set *outlets) all() []*outlet {
	set.mu.Lock()
	defer set.mu.Unlock()
	return slices.Collect(maps.Values(set.byStream))
}

// describe shows each outlet as a publisher. Any goroutine may call it.
func (set *outlets) describe() (all []broker.Publisher) {
	view := set.client.Directory().View()
	for _, o := range set.all() {
		if stream, exists := view.Incarnation(o.stream); exists {
			all = append(all, broker.Publisher{
				ID: o.id, Stream: stream.Name, Published: o.published.Load(), Confirmed: o.confirmed.Load(), Errored: o.errored.Load(),
			})
		}
	}
	slices.SortFunc(all, func(x, y broker.Publisher) int { return cmp.Compare(x.ID, y.ID) })
	return all
}
