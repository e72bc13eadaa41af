package messages

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/client/position"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/wire"
)

// A reader follows one stream. deliver runs on the connection's goroutine, and wait runs on
// the command's.
type reader struct {
	o    *consumeOptions
	t    *terminal.Terminal
	out  *printer
	name string // of the stream
	spec wire.OffsetSpec
	end  uint64 // stop once the record before this offset was printed; 0: no end
	due  uint64 // the messages below this offset existed at the start
	// sparse means that the last record may never be delivered, for example because a filter skips it.
	// The reader then stops when nothing arrives and the node has read to the end.
	sparse bool
	// notBefore is the time to start at. The reader must skip earlier messages itself, because a broker treats a time
	// in the future like "next".
	notBefore int64
	started   chan struct{} // closed when the first subscription has succeeded or failed
	done      chan struct{}
	from      atomic.Pointer[client.ReliableConsumer] // nil until it is subscribed
	// behind means that the node is silent, and has read only up to readTo, which is below due.
	behind      atomic.Bool
	readTo      atomic.Uint64
	lacksReadTo bool // the broker does not report how far it has read; only wait uses it

	mu       sync.Mutex // guards what follows
	arrived  bool       // since the last call of wasSilent
	position position.Position
	failed   error
	ended    bool
}

func newReader(o *consumeOptions, t *terminal.Terminal, out *printer, stream string, spec wire.OffsetSpec) *reader {
	return &reader{o: o, t: t, out: out, name: stream, spec: spec, started: make(chan struct{}), done: make(chan struct{})}
}

func (r *reader) run(ctx context.Context, cfg client.Config) error {
	o := r.o
	// Without a node, the consumer times out before the watchdog does.
	watch := terminal.Watchdog{Terminal: r.t, Limit: 2 * o.access.Timeout, Poll: r.waitingFor}
	ctx, end := watch.Start(ctx)
	defer end()
	properties := map[string]string{}
	if o.name != "" {
		properties["name"] = o.name
	}
	for i, f := range o.filters {
		properties["filter."+strconv.Itoa(i)] = f
	}
	failed := make(chan error, 1)
	c, err := client.NewReliableConsumer(ctx, cfg, client.Recovery{Patience: o.access.Timeout}, client.ConsumerConfig{
		Stream: r.name, Start: r.start, Properties: properties, Deliver: r.deliver, Rewound: r.rewound,
		Expression: o.where, StoredChunks: r.needsTimestamps(),
		Ended: func(err error) { failed <- err },
	})
	close(r.started)
	switch {
	case errors.Is(err, errNothing):
		return nil
	case err != nil:
		return err
	}
	defer c.Close()
	r.from.Store(c)
	return r.wait(ctx, failed)
}

// needsTimestamps reports whether the reader prints or compares the chunks' timestamps.
func (r *reader) needsTimestamps() bool {
	return r.o.format == "json" || r.o.end.timestamp != noLimit.timestamp || r.spec.Type == wire.OffsetTimestamp
}

// waitingFor tells the terminal.Watchdog about progress. Waiting for new messages is not a stall.
func (r *reader) waitingFor() (counter uint64, what string) {
	c := r.from.Load()
	if c == nil {
		return 0, fmt.Sprintf("a node that has %s (%s)", r.name, r.o.access.Addr)
	}
	if err := c.Outage(); err != nil {
		return 1 + r.readTo.Load(), fmt.Sprintf("a node that has %s: %v", r.name, err)
	}
	if r.behind.Load() {
		what = fmt.Sprintf("the node to read %s from its disk, another node or the bucket; millrace status may say why", r.name)
	}
	return 1 + r.readTo.Load(), what
}

// wait blocks until the reader finishes or fails.
func (r *reader) wait(ctx context.Context, failed <-chan error) error {
	pause, hurries := r.firstPause()
	tick := time.NewTicker(pause)
	defer tick.Stop()
	caughtUp := false // once it is, a silence is only a quiet stream
	for {
		select {
		case <-r.done:
			return r.finish(ctx)
		case <-r.out.full:
			return r.finish(ctx)
		case err := <-failed:
			return r.lost(err)
		case <-ctx.Done(): // an interrupt is how -f ends
			err := r.finish(ctx)
			if stall, ok := errors.AsType[*terminal.Problem](context.Cause(ctx)); ok && err == nil {
				return stall
			}
			return err
		case <-tick.C:
			if r.wasSilent() {
				if !caughtUp || r.storesSkips() {
					caughtUp = r.hasAllDue(ctx, pause)
				}
				passedEnd := r.end > 0 && r.readTo.Load() >= r.end // the last messages are accepted as lost
				if mayEnd := r.sparse || passedEnd; caughtUp && mayEnd {
					return r.finish(ctx)
				}
				r.store()
			}
			pause, hurries = r.nextPause(pause, hurries)
			tick.Reset(pause) // those calls may have waited
		}
	}
}

// lost adds a warning to err if the reader printed messages beyond its stored offset.
func (r *reader) lost(err error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	gone := errors.Is(err, client.ErrStreamReplaced) || client.Code(err) == wire.CodeStreamDoesNotExist
	if r.o.name == "" || !r.position.Unstored() || gone {
		return err
	}
	return terminal.Explain(r.o.access.Problem(err, r.name)).
		Because(fmt.Sprintf("the offset of the last message, %d, is not stored: the next run shows some messages again", r.position.Next()-1))
}

// lastStoreWithin bounds the final offset store after an interrupt.
const lastStoreWithin = 2 * time.Second

// finish stores the reader's position. It must not hold mu while it waits, because the goroutine
// that runs deliver also reads the node's response.
func (r *reader) finish(ctx context.Context) error {
	r.mu.Lock()
	r.ended = true
	last := r.position.Next()
	failed := r.failed
	r.mu.Unlock()
	if failed != nil || r.o.name == "" || last == 0 {
		return failed
	}
	within := r.o.access.Timeout
	if ctx.Err() != nil {
		within = lastStoreWithin
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), within)
	defer cancel()
	r.store()
	from := r.from.Load()
	err := from.Err()
	if err == nil {
		err = from.AwaitStored(ctx)
	}
	if err != nil {
		return terminal.Fail(terminal.Unreachable, "offset %d could not be stored under %q: %w", last-1, r.o.name, err).
			Because("the next run may show messages again that this one has shown")
	}
	return nil
}

func (r *reader) deliver(d *client.Delivery) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.arrived = true
	r.behind.Store(false)
	if r.ended || r.position.Next() == 0 && int64(d.Header.Timestamp) < r.notBefore {
		return
	}
	if int64(d.Header.Timestamp) >= r.o.end.timestamp {
		r.stop(nil)
		return
	}
	last, err := r.out.printChunk(r.name, d, span{to: r.end})
	r.position.Handled(last)
	if err != nil || r.end > 0 && uint64(d.Header.Next()) >= r.end {
		r.stop(err)
		return
	}
	if r.position.Due(time.Now().UnixMilli()) {
		r.storeLocked()
	}
}

// store stores a named reader's position if it has advanced.
func (r *reader) store() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.storeLocked()
}

func (r *reader) storeLocked() {
	from := r.from.Load()
	if r.o.name == "" || from == nil || r.failed != nil {
		return
	}
	if offset, ok := r.position.Store(time.Now().UnixMilli()); ok {
		_ = from.StoreOffset(r.o.name, offset) // wait reports the consumer's failure
	}
}

// rewound forgets what was printed, so that the old position is not stored.
func (r *reader) rewound(from wire.OffsetSpec) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.position.Started(from)
	r.due = 0
	const event = "%s was restored, recovered or promoted by force"
	switch {
	case r.ended:
	case !r.o.follow:
		r.stop(terminal.Fail(terminal.Failed, event, r.name).Because("the messages up to its former end may be gone").Suggest("the same command again"))
	case r.o.name != "":
		r.out.note(event+"; going back to the stored offset", r.name)
	default:
		r.out.note(event+"; some of the messages shown may be gone", r.name)
	}
}

func (r *reader) stop(err error) {
	r.ended = true
	r.failed = err
	close(r.done)
}
