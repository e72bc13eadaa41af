package messages

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
	"github.com/millrace/millrace/wire"
)

// frameMax is the frame size that publish asks for, and the most that a node allows. A broker with
// a lower limit negotiates it down.
const frameMax = 16 << 20

type publishOptions struct {
	access                         remote.StreamPort
	format, name                   string
	filter                         string
	resume, raw, json, storeKey    bool
	routingKey, routing            string
	routingField, routingSeparator string
	properties                     []string
	sections                       []byte // properties, encoded
}

// PublishCommand returns "millrace publish".
func PublishCommand(t *terminal.Terminal) *cobra.Command {
	var o publishOptions
	cmd := &cobra.Command{
		Use: "publish STREAM [FILE | -]", Short: "publish each line of the input as a message",
		Args: command.Arguments(1, 2),
		Long: `Publishes each line of a file, or of standard input, as a message. It waits until all are
confirmed, which means that they are on the disks of a quorum of replicas. Each line becomes
the data section of an AMQP 1.0 message, as with the public clients. A line must fit into a
frame.

The input may be UTF-8, or UTF-16 with a byte-order mark, with LF or CRLF at the ends of lines.
The messages are UTF-8, without byte-order marks. A line with a zero byte is refused. A line in
another encoding is sent as it is, with a note. --raw converts and refuses nothing: every byte
but the LF goes into a message.

--properties sets the standard properties message_id, correlation_id, subject, to, reply_to,
group_id, reply_to_group_id, content_type and content_encoding. Any other key becomes an
application property. With --json, each line is a message as consume -o json prints it, with
its own properties and any body. With --raw on both sides, the copy is exact to the byte.

With --routing-key, STREAM is a super stream, and all lines go to that key's partition.
--routing-field and --routing-separator take a key from each line instead. --store-key also
stores the key with each message, where Kafka's and AMQP's clients and the filter field
m.routing_key find it. STREAM may then be a plain stream too. Kafka's clients hash a key
differently, so on a topic that they write, add --routing java or --routing librdkafka.

With --json, or with a key in each line, blank lines are skipped.

If its node stops or the stream's leader moves, the command fails over to another node and
sends the unconfirmed lines again. With --name, publishing is idempotent: each line is stored
once. Without it, publishing is at-least-once: some of these lines may be stored twice, and the
output says how many. If nothing is confirmed for --timeout, because too many nodes are down,
the command exits with 6. It then says which lines are confirmed; the others may be stored as
well.`,
		Example: command.Examples(
			"seq 1 100000 | millrace publish orders", "a message for each line",
			"millrace publish orders events.log", "lines of a file",
			"millrace publish orders --properties region=eu", "with an application property",
			"millrace publish sales --routing-key customer-17", "to a super stream",
			"millrace publish sales --routing-key c-17 --store-key --routing java", "as Kafka's Java client would",
			"millrace publish sales --routing-field customer.id", "lines of JSON, each to its own partition",
			"millrace publish orders --routing-separator : --store-key", "lines of KEY:VALUE, stored with their keys",
			"millrace consume old -o json | millrace publish new --json", "copy messages with their properties",
			"tail -f events.log | millrace publish orders", "as they come",
			"millrace publish orders events.log --name import --resume", "can be interrupted and run again"),
	}
	o.access.AddFlags(cmd.Flags(), t, "write")
	o.access.UseReconnectTimeout(cmd)
	command.AddFormat(cmd, &o.format)
	cmd.Flags().StringVar(&o.name, "name", "", "publisher name, for idempotent publishing: the broker drops duplicates")
	cmd.Flags().BoolVar(&o.resume, "resume", false, "the n-th line has publishing id n, so lines that are stored already are not stored again (with --name)")
	cmd.Flags().StringVar(&o.filter, "filter", "", "filter value of all messages")
	cmd.Flags().BoolVar(&o.raw, "raw", false, "send lines byte for byte, not as AMQP 1.0 data sections")
	cmd.Flags().StringArrayVar(&o.properties, "properties", nil, "a property of all messages, as `KEY=VALUE`; repeat the flag for more")
	cmd.Flags().StringVar(&o.routingKey, "routing-key", "", "publish to the partition of a super stream that this key leads to")
	cmd.Flags().StringVar(&o.routingField, "routing-field", "", "each line is JSON, and this field is its routing key; dots lead into objects")
	cmd.Flags().StringVar(&o.routingSeparator, "routing-separator", "", "each line is a routing key, this text, and the message")
	cmd.Flags().BoolVar(&o.storeKey, "store-key", false, "store the routing key with each message, as its key for all ports")
	cmd.Flags().BoolVar(&o.json, "json", false, "each line is a message in the JSON of consume -o json")
	command.AddRouting(cmd.Flags(), &o.routing)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := cmp.Or(checkKeyFlag(cmd), o.check()); err != nil {
			return err
		}
		in := t.In
		if len(args) == 2 && args[1] != "-" {
			file, err := os.Open(args[1])
			if errors.Is(err, os.ErrNotExist) {
				return terminal.Fail(terminal.NotFound, "there is no file %q: %w", args[1], err).
					Suggest(shell.Words("echo", args[1]) + " | " + shell.Millrace("publish", args[0]).Explained("if that is the message"))
			}
			if err != nil {
				return err
			}
			defer file.Close()
			in = file
		}
		return o.run(cmd.Context(), t, args[0], in)
	}
	return cmd
}

// checkKeyFlag catches a --key that was meant as the messages' key, as in Kafka's tools.
func checkKeyFlag(cmd *cobra.Command) error {
	flag := cmd.Flag("key")
	key := flag.Value.String()
	if !flag.Changed || key == "" {
		return nil
	}
	if _, err := os.Stat(key); !errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return terminal.Usage("--key takes the file of a TLS key, and there is no file %q", key).
		Suggest(shell.Words("--routing-key", key) + "    a message's key")
}

// check rejects flags that don't go together, and encodes the properties.
func (o *publishOptions) check() (err error) {
	switch {
	case o.resume && o.name == "":
		return terminal.Usage("--resume needs the name that the lines were sent under").Suggest("--name import")
	case o.routingKey != "" && o.keyPerLine(), o.routingField != "" && o.routingSeparator != "":
		return terminal.Usage("--routing-key, --routing-field and --routing-separator each give the key").Suggest("only one of them")
	case o.json && len(o.properties) > 0:
		return terminal.Usage("with --json, each line has its own properties").Suggest("without --properties")
	case o.routing != "" && o.routingKey == "" && !o.keyPerLine():
		return terminal.Usage("--routing needs a key").Suggest("--routing-key KEY")
	case o.storeKey && o.routingKey == "" && !o.keyPerLine():
		return terminal.Usage("--store-key needs a key").Suggest("--routing-key KEY", "--routing-field FIELD", "--routing-separator TEXT")
	case o.storeKey && o.raw:
		return terminal.Usage("a raw message is sent as it is, so --store-key can't add a key").Suggest("without --raw")
	case o.raw && len(o.properties) > 0:
		return terminal.Usage("a raw message has no properties").Suggest("without --raw")
	}
	o.sections, err = encodeProperties(o.properties)
	return err
}

func (o *publishOptions) keyPerLine() bool { return o.routingField+o.routingSeparator != "" }

// publishResult is the command's answer.
type publishResult struct {
	Stream    string  `json:"stream"`
	Messages  uint64  `json:"messages"`
	Confirmed uint64  `json:"confirmed"`
	Refused   uint64  `json:"refused"`
	Seconds   float64 `json:"seconds"`
	Routing   string  `json:"routing,omitempty"` // the strategy that has chosen the partitions
	// Before counts the confirmed lines that an earlier run had stored. Repeated counts the lines
	// that may be stored twice.
	Before   uint64 `json:"stored_before,omitempty"`
	Repeated uint64 `json:"maybe_stored_twice,omitempty"`
}

func (r *publishResult) print(w io.Writer) error {
	text := fmt.Sprintf("%s confirmed in %.2f s", output.Plural(r.Confirmed, "message"), r.Seconds)
	if r.Before > 0 {
		text += fmt.Sprintf(", %d of them stored by an earlier run", r.Before)
	}
	if r.Repeated > 0 {
		text += fmt.Sprintf("\n%s sent again after a failure and may be stored twice; --name NAME stores each once", output.Plural(r.Repeated, "message"))
	}
	_, err := fmt.Fprintln(w, text)
	return err
}

func (o *publishOptions) run(ctx context.Context, t *terminal.Terminal, stream string, in io.Reader) error {
	cfg, err := o.access.Config("millrace publish")
	if err != nil {
		return err
	}
	cfg.FrameMax = frameMax
	p := publishRun{publishOptions: o, cfg: cfg, stream: stream}
	if o.routingKey != "" || o.keyPerLine() {
		p.super, err = findSuperStream(ctx, cfg, stream, o.routing)
	}
	if o.storeKey && o.routing == "" && errors.Is(err, remote.ErrMissing) {
		err = nil // a stored key is of use in a plain stream too
	}
	if p.super != nil {
		if err := p.super.checkReplaces(o); err != nil {
			return err
		}
		if t.ErrTTY && o.routing == "" && p.super.Hashes() && len(p.super.Partitions) > 1 {
			fmt.Fprintln(t.Err, "note: keys are hashed as in RabbitMQ's clients; for Kafka's, add --routing java or --routing librdkafka")
		}
	}
	if p.super != nil && o.routingKey != "" {
		p.stream, err = p.super.partition(ctx, o.routingKey, nil, 0)
	}
	if err != nil {
		return o.access.Problem(err, stream)
	}
	p.notes = t.Err
	lines := newLineReader(in, o.raw && !o.json, t.Err)
	lines.json = o.json || o.routingField != ""
	watch := terminal.Watchdog{Terminal: t, Limit: o.access.Timeout, Poll: p.waitingFor}
	ctx, end := watch.Start(ctx)
	defer end()
	shown := terminal.ShowProgress(t, func() string {
		return fmt.Sprintf("%s sent, %s confirmed, %s", output.Count(p.sent.Load()), output.Count(p.confirmed.Load()), output.Rate(p.confirmed.Load(), p.took()))
	})
	err = p.untilDone(ctx, lines)
	shown.End()
	result := p.result()
	if err != nil {
		return p.explainFailure(ctx, err, result)
	}
	if err := output.PrintOne(t.Out, o.format, result, result.print); err != nil {
		return err
	}
	if result.Refused > 0 {
		return terminal.Fail(terminal.Failed, "%s refused: %s", output.Plural(result.Refused, "message"), wire.ResponseCode(p.refusedWith.Load()))
	}
	return nil
}

// publishRun is the state of one run of the command.
type publishRun struct {
	*publishOptions
	cfg                      client.Config
	stream                   string
	super                    *superStream // nil for a plain stream
	notes                    io.Writer
	notedNumber              bool      // splitKey has printed its note
	begin                    time.Time // written before forwarders
	sent, confirmed, refused atomic.Uint64
	refusedWith              atomic.Uint32
	lastLine                 atomic.Uint64                // the number of the last line that was sent; blank lines count too
	before                   atomic.Uint64                // lines that an earlier run has stored
	forwarders               atomic.Pointer[[]*forwarder] // nil until all are declared
}

// A forwarder publishes to one stream or partition. Line n has the publishing id base + n.
type forwarder struct {
	*client.ReliablePublisher
	stream string
	base   uint64
	stored uint64        // the broker's last publishing id at the start
	newest atomic.Uint64 // the id of the last line that came here
}

// declared returns the forwarders, or nil before the first line is read.
func (p *publishRun) declared() []*forwarder {
	if forwarders := p.forwarders.Load(); forwarders != nil {
		return *forwarders
	}
	return nil
}

// each calls do for every forwarder, and returns the first error.
func (p *publishRun) each(do func(*forwarder) error) (first error) {
	for _, out := range p.declared() {
		first = cmp.Or(first, do(out))
	}
	return first
}

// result returns the counts so far.
func (p *publishRun) result() publishResult {
	r := publishResult{
		Stream: p.stream, Messages: p.sent.Load(), Confirmed: p.confirmed.Load(), Refused: p.refused.Load(),
		Seconds: p.took().Seconds(), Before: p.before.Load(),
	}
	if p.super != nil {
		r.Routing = p.super.Chosen()
	}
	for _, out := range p.declared() {
		r.Repeated += out.Repeated()
	}
	return r
}

// took returns the time since the publishers were declared.
func (p *publishRun) took() time.Duration {
	if p.declared() == nil {
		return 0
	}
	return time.Since(p.begin)
}

// waitingFor tells the terminal.Watchdog about progress, and what the command waits for.
func (p *publishRun) waitingFor() (counter uint64, what string) {
	if p.declared() == nil {
		return 0, fmt.Sprintf("a leader of %s (%s)", p.stream, p.access.Addr)
	}
	counter = 1 + p.confirmed.Load() + p.refused.Load()
	for _, out := range p.declared() {
		if err := out.Outage(); err != nil {
			return counter, fmt.Sprintf("a node that takes messages for %s: %v", out.stream, err)
		}
		if n := out.Unconfirmed(); n > 0 {
			what = fmt.Sprintf("%s to be confirmed: a quorum of the replicas of %s must have them on disk", output.Plural(n, "message"), out.stream)
		}
	}
	return counter, what
}

// closingTime is how long a cancelled run gets to return its own error.
const closingTime = time.Second

// untilDone calls publishAll, and abandons it shortly after ctx ends. A read of standard input can't be
// cancelled and may block until the process exits.
func (p *publishRun) untilDone(ctx context.Context, in *lineReader) error {
	done := make(chan error, 1)
	go func() { done <- p.publishAll(ctx, in) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-time.After(closingTime):
		return ctx.Err()
	}
}

// publishAll sends everything and waits until it is confirmed or refused.
func (p *publishRun) publishAll(ctx context.Context, in *lineReader) error {
	streams := []string{p.stream}
	if p.super != nil && p.keyPerLine() {
		streams = slices.Compact(slices.Sorted(slices.Values(p.super.Partitions))) // a stream may have several keys
	}
	var forwarders []*forwarder
	for _, stream := range streams {
		out, err := p.declare(ctx, stream)
		if err != nil {
			return err
		}
		defer out.Close()
		defer context.AfterFunc(ctx, out.Close)() // only Close unblocks a Send that waits for the window
		forwarders = append(forwarders, out)
	}
	p.begin = time.Now()
	p.forwarders.Store(&forwarders)
	err := p.send(ctx, in)
	if _, badLine := errors.AsType[*terminal.Problem](err); err != nil && !badLine {
		return err
	}
	flushed := p.each((*forwarder).Flush) // so that the partitions confirm side by side
	return cmp.Or(p.each(func(out *forwarder) error { return out.Drain(ctx) }), flushed, err)
}

// askClosedAfter is how long a declaration may take before the command asks whether the stream takes messages
// at all. The question costs a connection, which most runs don't need.
const askClosedAfter = 200 * time.Millisecond

// closedError tells the result of whyClosed from the watchdog's, which cancels the same context.
type closedError struct{ error }

// whyClosed returns a problem if the stream is a mirror, or its cluster was replaced. It returns nil if the broker does
// not say, as for a user without the read permission.
func whyClosed(ctx context.Context, cfg client.Config, stream string) error {
	conn, err := client.Dial(ctx, cfg)
	if err != nil {
		return nil
	}
	defer conn.Close()
	switch stats, _ := conn.Stats(ctx, stream); {
	case stats[wire.StatMirror] == 1:
		return terminal.Fail(terminal.Conflict, "stream %q is a mirror, so it takes no messages", stream).
			Suggest("publish to its source", "millrace mirror promote --help    how to open it to publishers")
	case stats[wire.StatFenced] == 1:
		return terminal.Fail(terminal.Conflict, "another cluster has taken over this one's bucket, so stream %q takes no messages", stream).
			Suggest("publish to that cluster", "millrace status    how to reuse this one")
	}
	return nil
}

func (p *publishRun) declare(ctx context.Context, stream string) (*forwarder, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer time.AfterFunc(askClosedAfter, func() {
		if why := whyClosed(ctx, p.cfg, stream); why != nil {
			cancel(closedError{why})
		}
	}).Stop()
	// The publisher gets twice the timeout to reconnect, so that the command's watchdog always fires first. The
	// watchdog measures the time without confirms across all reconnections.
	how := client.Recovery{Patience: 2 * p.access.Timeout}
	pub, err := client.NewReliablePublisher(ctx, p.cfg, how, client.PublisherConfig{
		Stream: stream, Reference: p.name,
		Confirmed: func(ids []uint64) { p.confirmed.Add(uint64(len(ids))) },
		Refused: func(list []wire.PublishingError) {
			p.refused.Add(uint64(len(list)))
			p.refusedWith.Store(uint32(list[0].Code))
		},
	})
	if closed, ok := errors.AsType[closedError](context.Cause(ctx)); ok && err != nil {
		return nil, closed.error
	}
	if client.Code(err) == wire.CodeStreamDoesNotExist {
		return nil, explainMissing(ctx, p.cfg, stream, err)
	}
	if err != nil {
		return nil, err
	}
	out := &forwarder{ReliablePublisher: pub, stream: stream, stored: pub.Last()}
	if !p.resume {
		out.base = out.stored
	}
	return out, nil
}

// send publishes line by line. It flushes whenever the input buffer is empty, so that lines from a
// slow pipe are not delayed. A fault of the input is a terminal.Problem.
func (p *publishRun) send(ctx context.Context, lines *lineReader) error {
	var message []byte
	skipsBlank := p.json || p.keyPerLine() // such a line can be no message
	for n := uint64(1); ; n++ {
		if lines.drained() { // checking ctx for every line would cost 10 %
			if err := cmp.Or(ctx.Err(), p.each((*forwarder).Flush)); err != nil {
				return err
			}
		}
		text, err := lines.next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return terminal.Fail(terminal.Failed, "can't read the input at line %d: %w", n, err)
		case len(text) > frameMax:
			return tooLarge(n, client.ErrTooLarge)
		case skipsBlank && len(bytes.TrimSpace(text)) == 0:
			continue
		case n == 1 && !p.json && isRecord(text):
			fmt.Fprintln(p.notes, "note: each line of JSON becomes a body; --json publishes the messages that the lines describe")
		}
		key, text, err := p.splitKey(text)
		if err == nil {
			message, err = p.encode(message[:0], cmp.Or(key, p.routingKey), text)
		}
		if err != nil {
			return terminal.Fail(terminal.Failed, "can't publish line %d: %w", n, err)
		}
		if err := p.sendLine(ctx, n, key, message); err != nil {
			return err
		}
	}
}

func (p *publishRun) sendLine(ctx context.Context, n uint64, key string, message []byte) error {
	out, err := p.forwarderFor(ctx, key)
	if err != nil {
		return err
	}
	id := out.base + n
	previous := p.lastLine.Swap(n)
	if id <= out.stored {
		p.sent.Add(1)
		p.before.Add(1)
		p.confirmed.Add(1)
		return nil
	}
	before := out.newest.Swap(id)
	p.sent.Add(1)
	err = p.sendOne(out.ReliablePublisher, id, message)
	if errors.Is(err, client.ErrTooLarge) && out.Err() == nil {
		p.sent.Store(p.sent.Load() - 1) // it was counted, but not sent
		p.lastLine.Store(previous)
		out.newest.Store(before)
		return tooLarge(n, err)
	}
	return err
}

func tooLarge(line uint64, err error) error {
	return terminal.Fail(terminal.Failed, "line %d does not fit into a frame: %w", line, err).Suggest("shorter lines, or a higher stream.frame_max on the nodes")
}

func (p *publishRun) forwarderFor(ctx context.Context, key string) (*forwarder, error) {
	forwarders := p.declared()
	if key == "" || p.super == nil {
		return forwarders[0], nil
	}
	partition, err := p.super.partition(ctx, key, forwarders, 2*p.access.Timeout) // the watchdog times out first
	if err != nil {
		return nil, p.access.Problem(err, p.stream)
	}
	i := slices.IndexFunc(forwarders, func(out *forwarder) bool { return out.stream == partition })
	if i < 0 {
		return nil, terminal.Fail(terminal.Conflict, "the key leads to %q, which was no partition when the command started", partition)
	}
	return forwarders[i], nil
}

func (o *publishOptions) sendOne(pub *client.ReliablePublisher, id uint64, message []byte) error {
	if o.filter != "" {
		return pub.SendFiltered(id, o.filter, message)
	}
	return pub.Send(id, message)
}

// explainFailure explains why a run stopped early.
func (p *publishRun) explainFailure(ctx context.Context, err error, result publishResult) error {
	var b, waited *terminal.Problem
	so := p.confirmedLines(result)
	unanswered := p.declared() == nil && errors.Is(err, net.ErrClosed) // the handshake timed out
	switch {
	case p.declared() == nil && errors.Is(err, client.ErrAlarm):
		b = terminal.Explain(p.access.Problem(err, p.stream)).Suggest("--timeout 5m    wait longer")
	case errors.As(context.Cause(ctx), &waited) && !unanswered:
		b = p.suggestMirror(waited.Because(so), err).
			Suggest(shell.Millrace("replica list", p.stream).In(p.access.VHost).Explained("which replicas are there"), "--timeout 5m    wait longer")
	case ctx.Err() != nil && waited == nil:
		b = terminal.Fail(terminal.Failed, "interrupted after %s, of which %d are confirmed", output.Plural(result.Messages, "message"), result.Confirmed).Because(so)
	case errors.Is(err, client.ErrMessagesLost):
		b = terminal.Fail(terminal.Failed, "%w", err).Because("it was restored, recovered or promoted by force")
		if !p.resume {
			b.Suggest(shell.Millrace("consume", p.stream).In(p.access.VHost).With("--last", "10").Explained("see which lines it has kept"), "then publish the lines after them again")
		}
	case errors.Is(err, client.ErrTakenOver):
		b = terminal.Fail(terminal.Conflict, "another publisher has taken over the name %q", p.name).Because(so)
	default:
		b = p.suggestMirror(terminal.Explain(p.access.Problem(err, p.stream)), err)
		if p.declared() != nil {
			b.Because(so)
		}
	}
	if p.resume {
		return b.Suggest("the same command again: what is stored is not stored twice")
	}
	return b
}

// suggestMirror adds advice if a node has refused a publisher as "not available". The protocol has
// that one code for a mirror and for a stream between two leaders.
func (p *publishRun) suggestMirror(b *terminal.Problem, err error) *terminal.Problem {
	refused := func(err error) bool { return client.Code(err) == wire.CodeStreamNotAvailable }
	stream := p.stream
	if at := slices.IndexFunc(p.declared(), func(out *forwarder) bool { return refused(out.Outage()) }); at >= 0 {
		stream = p.declared()[at].stream
	} else if !refused(err) {
		return b
	}
	return b.Suggest(shell.Millrace("stream describe", stream).In(p.access.VHost).Explained("whether it is a mirror, which takes messages only after a promotion"))
}

// confirmedLines says which lines are stored for certain.
func (p *publishRun) confirmedLines(result publishResult) string {
	lines := p.lastLine.Load()
	upTo := lines
	for _, out := range p.declared() {
		if settled := out.SettledUpTo(); settled < out.newest.Load() {
			upTo = min(upTo, settled-min(out.base, settled))
		}
	}
	text := fmt.Sprintf("lines 1 to %d are confirmed", upTo)
	if result.Refused > 0 {
		text += fmt.Sprintf(", except %d that were refused", result.Refused)
	}
	rest := output.Plural(lines-upTo, "line")
	switch {
	case result.Messages == 0:
		return "no line was sent"
	case upTo == 0:
		return fmt.Sprintf("no line is confirmed; %s may be stored all the same", rest)
	case upTo < lines:
		text += fmt.Sprintf("; %s after them may be stored all the same", rest)
	}
	return text
}
