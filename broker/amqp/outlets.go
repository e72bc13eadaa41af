package amqp

import (
	"cmp"
	"encoding/binary"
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

	filling   []*outlet // those with an open parcel
	openBytes int
	made      int // numbers the outlets
	prunedIn  *catalog.State
	prunedAt  time.Time
	holders   sync.WaitGroup // the goroutines of outlet.hold
	atRisk    atomic.Int64   // messages without a confirm that have failed or are not committed yet, once for each stream

	mu       sync.Mutex // guards changes of byStream, and other goroutines' reads
	byStream map[chunk.Incarnation]*outlet
}

func (os *outlets) init(client *broker.Client, out *outbox) {
	os.client, os.out, os.byStream = client, out, map[chunk.Incarnation]*outlet{}
}

func (os *outlets) of(stream *catalog.Stream) *outlet {
	o := os.byStream[stream.Incarnation]
	if o == nil {
		o = &outlet{id: os.made, stream: stream.Incarnation, client: os.client, out: os.out, holders: &os.holders, atRisk: &os.atRisk}
		os.made++
		os.client.CountPublishers(1)
		os.mu.Lock()
		os.byStream[stream.Incarnation] = o
		os.mu.Unlock()
	}
	return o
}

// add converts a message into the open batch of a stream. It reports whether a flush is due.
func (os *outlets) add(stream *catalog.Stream, to receipt, m *incoming, body, filter []byte) (full bool) {
	o := os.of(stream)
	if o.open == nil {
		o.open = &parcel{outlet: o, name: stream.Name, batch: route.EmptyBatch()}
		o.open.batch.Sink = o.open
		os.filling = append(os.filling, o)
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
	os.openBytes += len(b.Data) - start
	return os.openBytes >= openBytesMax
}

// flush sends the open batches. It blocks under back pressure, and can tell the client of an alarm.
// After an error all of them have failed or are sent.
func (os *outlets) flush(tellBlocked bool) (failure error) {
	for _, o := range os.filling {
		p, told := o.open, false
		o.open = nil
		o.published.Add(uint64(len(p.batch.IDs)))
		os.atRisk.Add(p.untold)
		err := os.client.AddBatch(p.batch, p.name, func(reason string) {
			if tellBlocked && !told {
				told = true
				os.out.answer(0, &amqp091.ConnectionBlocked{Reason: reason})
			}
		})
		if failure = cmp.Or(failure, err); failure != nil {
			p.finish(failure)
			continue
		}
		if told {
			os.out.answer(0, &amqp091.ConnectionUnblocked{})
		}
		o.send(p)
	}
	clear(os.filling)
	os.filling, os.openBytes = os.filling[:0], 0
	os.prune()
	return failure
}

// prune closes the outlets of deleted streams.
func (os *outlets) prune() {
	if len(os.byStream) == 0 {
		return
	}
	view := os.client.Directory().View()
	if view == os.prunedIn || time.Since(os.prunedAt) < pruneEvery {
		return
	}
	os.prunedIn, os.prunedAt = view, time.Now()
	for stream, o := range os.byStream {
		if _, exists := view.Incarnation(stream); !exists {
			os.remove(o)
		}
	}
}

func (os *outlets) remove(o *outlet) {
	o.close()
	os.client.CountPublishers(-1)
	os.mu.Lock()
	defer os.mu.Unlock()
	delete(os.byStream, o.stream)
}

// close closes all outlets of a killed connection.
func (os *outlets) close() {
	for _, o := range os.byStream {
		os.remove(o)
	}
	os.holders.Wait()
}

// describe shows each outlet as a publisher. Any goroutine may call it.
func (os *outlets) describe() (all []broker.Publisher) {
	view := os.client.Directory().View()
	os.mu.Lock()
	defer os.mu.Unlock()
	for _, o := range os.byStream {
		if stream, exists := view.Incarnation(o.stream); exists {
			all = append(all, broker.Publisher{
				ID: o.id, Stream: stream.Name, Published: o.published.Load(), Confirmed: o.confirmed.Load(), Errored: o.errored.Load(),
			})
		}
	}
	slices.SortFunc(all, func(x, y broker.Publisher) int { return cmp.Compare(x.ID, y.ID) })
	return all
}
