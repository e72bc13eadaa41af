package amqp

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/amqp091"
)

// openBytesMax bounds what a connection gathers before it flushes.
const openBytesMax = 256 << 10

// forwarderBytes is the memory charged for a forwarder, including its publisher at the leader.
const forwarderBytes = 1 << 10

// pruneEvery is how often a connection looks for forwarders of deleted streams.
const pruneEvery = time.Second

// forwarders holds one forwarder for each stream that a connection has published to. A forwarder
// takes messages to that stream's leader. Only the reader goroutine changes them.
type forwarders struct {
	client *broker.Client
	out    *outbox

	stage    stage
	filling  []*forwarder // those with messages that await the next flush
	spans    int          // the total number of their runs of consecutive messages
	made     int          // numbers the forwarders
	prunedIn *catalog.State
	prunedAt time.Time
	holdRuns sync.WaitGroup // the goroutines of forwarder.hold
	atRisk   atomic.Int64   // messages without a confirm that have failed or are not committed yet, once for each stream

	mu       sync.Mutex // guards changes of byStream, and other goroutines' reads
	byStream map[chunk.Incarnation]*forwarder
}

func (set *forwarders) init(client *broker.Client, out *outbox) {
	set.client = client
	set.out = out
	set.byStream = map[chunk.Incarnation]*forwarder{}
}

func (set *forwarders) of(stream *catalog.Stream) *forwarder {
	o := set.byStream[stream.Incarnation]
	if o == nil {
		o = &forwarder{id: set.made, stream: stream.Incarnation, client: set.client, out: set.out, holdRuns: &set.holdRuns, atRisk: &set.atRisk, made: time.Now()}
		set.made++
		set.client.CountPublishers(1)
		set.mu.Lock()
		set.byStream[stream.Incarnation] = o
		set.mu.Unlock()
	}
	return o
}

// bytesFor returns the memory of the forwarders that a message to these streams would add.
func (set *forwarders) bytesFor(streams []*catalog.Stream) (bytes int) {
	for _, stream := range streams {
		if set.byStream[stream.Incarnation] == nil {
			bytes += forwarderBytes
		}
	}
	return bytes
}

// add converts a message once, and notes it for each of its streams.
func (set *forwarders) add(streams []*catalog.Stream, to receipt, m *incoming, body, filter []byte) {
	if len(streams) == 0 {
		return
	}
	at := set.stage.add(to, m, body, filter)
	for _, stream := range streams {
		o := set.of(stream)
		if len(o.open) == 0 {
			o.name = stream.Name
			set.filling = append(set.filling, o)
		}
		if n := len(o.open); n > 0 && o.open[n-1].end == at {
			o.open[n-1].end++
			continue
		}
		o.open = append(o.open, span{at, at + 1})
		set.spans++
	}
}

// full reports whether a flush is due.
func (set *forwarders) full() bool { return set.stage.bytes()+set.spans*spanBytes >= openBytesMax }

// flush sends a batch to each stream that has new messages. It blocks under backpressure, and can
// tell the client of a memory or disk alarm. After an error all batches have failed or are sent.
func (set *forwarders) flush(tellBlocked bool) (failure error) {
	// A larger message has reserved memory.
	set.charge(min(set.stage.bytes(), openBytesMax) + set.spans*spanBytes)
	if account := set.client.Account(); account.Tight() && account.Dropped() {
		failure = wait.ErrClosed // the node needs this connection's memory now
	}
	for i, o := range set.filling {
		p := set.stage.batchOf(o.open, i == len(set.filling)-1)
		told := false
		p.forwarder = o
		p.name = o.name
		o.open = emptied(o.open)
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
	set.stage.reset()
	clear(set.filling)
	set.filling = set.filling[:0]
	set.spans = 0
	set.prune()
	set.charge(0)
	return failure
}

// charge records the forwarders' memory plus the given bytes in the connection's account.
func (set *forwarders) charge(bytes int) {
	set.client.Account().Hold(admission.Declared, bytes+len(set.byStream)*forwarderBytes)
}

// prune closes the forwarders of deleted streams.
func (set *forwarders) prune() {
	if len(set.byStream) == 0 {
		return
	}
	view := set.client.Directory().View()
	if view == set.prunedIn || time.Since(set.prunedAt) < pruneEvery {
		return
	}
	set.prunedIn = view
	set.prunedAt = time.Now()
	for stream, o := range set.byStream {
		if _, exists := view.Incarnation(stream); !exists {
			set.remove(o)
		}
	}
}

func (set *forwarders) remove(o *forwarder) {
	o.close()
	set.client.CountPublishers(-1)
	set.mu.Lock()
	defer set.mu.Unlock()
	delete(set.byStream, o.stream)
}

// close closes all forwarders of a killed connection.
func (set *forwarders) close() {
	for _, o := range set.byStream {
		set.remove(o)
	}
	set.holdRuns.Wait()
}

// all returns the forwarders. Any goroutine may call it.
func (set *forwarders) all() []*forwarder {
	set.mu.Lock()
	defer set.mu.Unlock()
	return slices.Collect(maps.Values(set.byStream))
}

// describe shows each forwarder as a publisher. Any goroutine may call it.
func (set *forwarders) describe() (all []broker.Publisher) {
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
