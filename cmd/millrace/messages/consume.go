package messages

import (
	"bufio"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/command"
	"github.com/millrace/millrace/cmd/millrace/exit"
	"github.com/millrace/millrace/cmd/millrace/remote"
	"github.com/millrace/millrace/cmd/millrace/screen"
	"github.com/millrace/millrace/cmd/millrace/terminal"
	"github.com/millrace/millrace/wire"
)

type consumeOptions struct {
	access  remote.StreamPort
	offset  string
	name    string
	count   uint64
	follow  bool
	raw     bool
	format  string
	filters []string
}

var consumeFormats = []string{"text", "json", "hex"}

// ConsumeCommand returns "millrace consume".
func ConsumeCommand(t *terminal.Terminal) *cobra.Command {
	var o consumeOptions
	cmd := &cobra.Command{
		Use: "consume STREAM", Short: "read messages", Args: command.Arguments(1, 1),
		Long: `Reads messages from an offset to the stream's present end, or for ever with -f. With
--name it begins after the offset that is stored under that name, and stores how far it
got. --offset then only counts if no offset is stored.

A terminal shows each message on one line, with an escape such as \n or \u001b for every
control character. A file or a pipe gets the bytes as they are.

If its node stops, the command goes on at another one, right after the last message that
it showed: none is missing and none comes twice. It exits with 6 if no node answers for
--timeout, and with 3 if the stream was deleted, even if there is a new stream of the same
name.`,
		Example: command.Examples(
			"millrace consume orders --offset first", "all that is there",
			"millrace consume orders --offset 1000 --count 10", "ten messages",
			"millrace consume orders --offset @2026-11-30T10:00:00Z -f", "from a time on, and go on",
			"millrace consume orders --name billing -f", "go on where billing stopped"),
	}
	o.access.AddFlags(cmd.Flags(), t, "read")
	o.access.UseReconnectTimeout(cmd)
	cmd.Flags().StringVar(&o.offset, "offset", "", "first, last, next, a number, or @TIME (RFC 3339 or Unix milliseconds); default first, with -f next")
	cmd.Flags().StringVar(&o.name, "name", "", "reference under which the offset is stored")
	cmd.Flags().Uint64Var(&o.count, "count", 0, "stop after so many messages; 0 = no limit")
	cmd.Flags().BoolVarP(&o.follow, "follow", "f", false, "wait for further messages at the end")
	cmd.Flags().BoolVar(&o.raw, "raw", false, "show messages as they are, not the AMQP 1.0 body")
	cmd.Flags().StringArrayVar(&o.filters, "filter", nil, "only chunks that may hold this filter value")
	cmd.Flags().StringVarP(&o.format, "output", "o", "text", strings.Join(consumeFormats, ", "))
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !slices.Contains(consumeFormats, o.format) {
			return exit.Usage("-o %s is not an output format", o.format).Suggest("one of " + strings.Join(consumeFormats, ", "))
		}
		spec, err := o.spec()
		if err != nil {
			return err
		}
		return o.run(cmd.Context(), t, args[0], spec)
	}
	return cmd
}

// spec parses --offset.
func (o *consumeOptions) spec() (wire.OffsetSpec, error) {
	text := o.offset
	if text == "" {
		text = map[bool]string{false: "first", true: "next"}[o.follow && o.name == ""]
	}
	switch text {
	case "first":
		return wire.OffsetSpec{Type: wire.OffsetFirst}, nil
	case "last":
		return wire.OffsetSpec{Type: wire.OffsetLast}, nil
	case "next":
		return wire.OffsetSpec{Type: wire.OffsetNext}, nil
	}
	if ms, ok := command.ParseMoment(text); ok {
		return wire.FromTimestamp(ms), nil
	}
	if n, err := strconv.ParseUint(text, 10, 64); err == nil {
		return wire.FromOffset(n), nil
	}
	return wire.OffsetSpec{}, exit.Usage("--offset %s is not a position in a stream", text).
		Suggest("first, last, next, a number, @2026-11-30T10:00:00Z, @1764496800000 (ms)")
}

// A reader prints delivered messages. deliver runs on the connection's goroutine, and wait runs on
// the command's.
type reader struct {
	o    *consumeOptions
	name string // of the stream
	spec wire.OffsetSpec
	end  uint64        // stop once the record before this offset was printed; 0: no end
	idle time.Duration // stop after this long without a delivery; 0: never
	// escape is set for a terminal. Each message then takes one line, with control characters
	// escaped.
	escape bool
	done   chan struct{}
	// arrived is set by each delivery and cleared by each tick of wait.
	arrived atomic.Bool
	from    atomic.Pointer[client.ReliableConsumer] // nil until it is subscribed

	mu     sync.Mutex // guards what follows
	out    *bufio.Writer
	taken  uint64
	stored uint64 // the last stored offset + 1
	last   uint64 // the last printed offset + 1
	lastAt time.Time
	failed error
	ended  bool
}

func (o *consumeOptions) run(ctx context.Context, t *terminal.Terminal, stream string, spec wire.OffsetSpec) error {
	cfg, err := o.access.Config("millrace consume")
	if err != nil {
		return err
	}
	r := &reader{o: o, name: stream, spec: spec, escape: t.OutTTY, out: bufio.NewWriterSize(t.Out, 64<<10), done: make(chan struct{})}
	// The watchdog only reports waits here. The consumer times out before it does.
	watch := terminal.Watchdog{Terminal: t, Limit: 2 * o.access.Timeout, Poll: r.waitingFor}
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
		Stream: stream, Start: r.start, Properties: properties, Deliver: r.deliver,
		Ended: func(err error) { failed <- err },
	})
	switch {
	case errors.Is(err, errNothing):
		return nil
	case err != nil:
		return o.access.Problem(err, stream)
	}
	defer c.Close()
	r.from.Store(c)
	return o.access.Problem(r.wait(ctx, failed), stream)
}

// waitingFor is the watchdog's Poll. Waiting for new messages is not a stall.
func (r *reader) waitingFor() (counter uint64, what string) {
	c := r.from.Load()
	if c == nil {
		return 0, fmt.Sprintf("a node that has %s (%s)", r.name, r.o.access.Addr)
	}
	if err := c.Outage(); err != nil {
		return 1, fmt.Sprintf("a node that has %s: %v", r.name, err)
	}
	return 1, ""
}

// start finds out where to begin, and where to end.
func (r *reader) start(ctx context.Context, conn *client.Conn) (wire.OffsetSpec, error) {
	spec := r.spec
	if r.o.name != "" {
		offset, err := conn.QueryOffset(ctx, r.o.name, r.name)
		switch {
		case err == nil:
			spec = wire.FromOffset(offset + 1)
		case client.Code(err) != wire.CodeNoOffset:
			return spec, err
		}
	}
	return spec, r.findEnd(ctx, conn, spec)
}

var errNothing = errors.New("nothing to read")

// idleEnd is how long a stream must be silent to count as fully read, when the last offset to
// expect is unknown.
const idleEnd = time.Second

// findEnd decides where to stop without -f: at the last committed record.
func (r *reader) findEnd(ctx context.Context, conn *client.Conn, spec wire.OffsetSpec) error {
	if r.o.follow {
		return nil
	}
	stats, err := conn.Stats(ctx, r.name)
	if err != nil {
		return err
	}
	last, told := stats["committed_offset"]
	switch {
	case stats["committed_chunk_id"] < 0 || spec.Type == wire.OffsetNext:
		return errNothing
	case !told:
		r.idle = idleEnd
		return nil
	case last < 0 || spec.Type == wire.OffsetAt && spec.Offset > uint64(last):
		return errNothing
	}
	r.end = uint64(last) + 1
	if spec.Type == wire.OffsetTimestamp || len(r.o.filters) > 0 {
		r.idle = idleEnd // the last record may never be delivered
	}
	return nil
}

// wait blocks until the reader finishes or fails.
func (r *reader) wait(ctx context.Context, failed <-chan error) error {
	every := r.idle
	if every == 0 {
		every = time.Hour
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-r.done:
			return r.finish(ctx)
		case err := <-failed:
			return r.lost(err)
		case <-ctx.Done(): // an interrupt is how -f ends
			return r.finish(ctx)
		case <-tick.C:
			silent := !r.arrived.Swap(false) && r.from.Load().Outage() == nil
			if r.idle > 0 && silent {
				return r.finish(ctx)
			}
		}
	}
}

// lost adds a warning to err if the reader printed messages beyond its stored offset.
func (r *reader) lost(err error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	gone := errors.Is(err, client.ErrStreamReplaced) || client.Code(err) == wire.CodeStreamDoesNotExist
	if r.o.name == "" || r.last == r.stored || gone {
		return err
	}
	return exit.Explain(r.o.access.Problem(err, r.name)).
		Because(fmt.Sprintf("the offset of the last message, %d, is not stored: the next run shows some messages again", r.last-1))
}

// lastStoreWithin bounds the final offset store after an interrupt.
const lastStoreWithin = 2 * time.Second

// finish stores the reader's position. It must not hold mu while it waits, because the goroutine
// that runs deliver also reads the node's response.
func (r *reader) finish(ctx context.Context) error {
	r.mu.Lock()
	r.ended = true
	last, failed := r.last, r.failed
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
	from := r.from.Load()
	err := from.StoreOffset(r.o.name, last-1)
	if err == nil {
		err = from.AwaitStored(ctx)
	}
	if err != nil {
		return exit.Fail(exit.Unreachable, "offset %d could not be stored under %q: %w", last-1, r.o.name, err).
			Because("the next run may show messages again that this one has shown")
	}
	return nil
}

// A delivery stores the offset after storeRecords messages or storeEvery, whichever comes first.
const (
	storeRecords = 1000
	storeEvery   = 5 * time.Second
)

func (r *reader) deliver(d *client.Delivery) {
	r.arrived.Store(true)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return
	}
	for record, err := range d.Records() {
		if err == nil {
			err = r.print(record)
		}
		if err != nil {
			r.stop(err)
			return
		}
		r.taken++
		r.last = uint64(record.Offset) + 1
		if r.o.count > 0 && r.taken == r.o.count || r.end > 0 && r.last >= r.end {
			r.stop(r.out.Flush())
			return
		}
	}
	if err := r.out.Flush(); err != nil {
		r.stop(err)
		return
	}
	if r.o.name != "" && (r.last-r.stored >= storeRecords || time.Since(r.lastAt) > storeEvery) {
		r.stored, r.lastAt = r.last, time.Now()
		if from := r.from.Load(); from != nil {
			_ = from.StoreOffset(r.o.name, r.last-1) // wait reports the consumer's failure
		}
	}
}

func (r *reader) stop(err error) {
	r.ended, r.failed = true, err
	close(r.done)
}

// record is a message in JSON.
type record struct {
	Offset    uint64 `json:"offset"`
	Timestamp int64  `json:"timestamp_ms"`
	Body      string `json:"body"`
}

func (r *reader) print(m client.Record) error {
	body := m.Message
	if !r.o.raw {
		if inner, ok := client.UnwrapData(body); ok {
			body = inner
		}
	}
	switch r.o.format {
	case "json":
		return json.NewEncoder(r.out).Encode(record{uint64(m.Offset), int64(m.Timestamp), string(body)})
	case "hex":
		_, err := fmt.Fprintln(r.out, hex.EncodeToString(body))
		return err
	}
	if r.escape {
		body = screen.Escape(nil, body)
	}
	_, err := r.out.Write(append(body[:len(body):len(body)], '\n'))
	return err
}
