package messages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/cli/command"
	"github.com/millrace/millrace/internal/cli/output"
	"github.com/millrace/millrace/internal/cli/remote"
	"github.com/millrace/millrace/internal/cli/terminal"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp"
)

// frameMax is the frame size that publish asks for, and the most that a node allows. A broker with
// a lower limit negotiates it down.
const frameMax = 16 << 20

type publishOptions struct {
	access              remote.StreamPort
	format, name        string
	filter              string
	resume, raw         bool
	routingKey, routing string
	properties          []string
	sections            []byte // properties, encoded
}

// PublishCommand returns "millrace publish".
func PublishCommand(t *terminal.Terminal) *cobra.Command {
	var o publishOptions
	cmd := &cobra.Command{
		Use: "publish STREAM [FILE | -]", Short: "publish lines: a message for each",
		Args: command.Arguments(1, 2),
		Long: `Publishes each line of a file, or of standard input, as a message. It waits until all are
confirmed, which means that they are on the disks of a majority. Each line becomes the data
section of an AMQP 1.0 message, as with the public clients. A line must fit into a frame.

The input may be UTF-8 or UTF-16, with LF or CRLF at the ends of lines. The messages are UTF-8,
without byte-order marks. A line in another encoding is sent as it is, with a note. --raw
converts nothing: every byte but the LF goes into a message.

--properties sets the standard properties message_id, correlation_id, subject, to, reply_to,
group_id, reply_to_group_id, content_type and content_encoding. Any other key becomes an
application property. With --routing-key, STREAM is a super stream, and all lines go to
that key's partition.

If its node stops or the stream's leader moves, the command goes on at another node and
sends the unconfirmed lines again. With --name each line is stored once. Without it, some of
these lines may be stored twice, and the output says how many. If nothing is confirmed for
--timeout, because too many nodes are down, the command exits with 6. It then says which
lines are confirmed; the others may be stored as well.`,
		Example: command.Examples(
			"seq 1 100000 | millrace publish orders", "a message for each line",
			"millrace publish orders events.log", "lines of a file",
			"millrace publish orders --properties region=eu", "with an application property",
			"millrace publish sales --routing-key customer-17", "to a super stream",
			"tail -f events.log | millrace publish orders", "as they come",
			"millrace publish orders events.log --name import --resume", "can be interrupted and run again"),
	}
	o.access.AddFlags(cmd.Flags(), t, "write")
	o.access.UseReconnectTimeout(cmd)
	command.AddFormat(cmd, &o.format)
	cmd.Flags().StringVar(&o.name, "name", "", "publisher reference, which lets the broker drop duplicates")
	cmd.Flags().BoolVar(&o.resume, "resume", false, "the n-th line has publishing id n, so lines that are stored already are not stored again (with --name)")
	cmd.Flags().StringVar(&o.filter, "filter", "", "filter value of all messages")
	cmd.Flags().BoolVar(&o.raw, "raw", false, "send lines byte for byte, not as AMQP 1.0 data sections")
	cmd.Flags().StringArrayVar(&o.properties, "properties", nil, "a property of all messages, as `KEY=VALUE`; repeat the flag for more")
	cmd.Flags().StringVar(&o.routingKey, "routing-key", "", "publish to the partition of a super stream that this key leads to")
	command.AddRouting(cmd.Flags(), &o.routing)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := o.check(); err != nil {
			return err
		}
		in := t.In
		if len(args) == 2 && args[1] != "-" {
			file, err := os.Open(args[1])
			if errors.Is(err, os.ErrNotExist) {
				return terminal.Fail(terminal.NotFound, "there is no file %q: %w", args[1], err).
					Suggest("echo " + terminal.ShellWord(args[1]) + " | millrace publish " + terminal.ShellWord(args[0]) + "    if that is the message")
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

// check rejects flags that don't go together, and encodes the properties.
func (o *publishOptions) check() (err error) {
	switch {
	case o.resume && o.name == "":
		return terminal.Usage("--resume needs the name that the lines were sent under").Suggest("--name import")
	case o.routing != "" && o.routingKey == "":
		return terminal.Usage("--routing needs a key").Suggest("--routing-key KEY")
	case o.raw && len(o.properties) > 0:
		return terminal.Usage("a raw message has no properties").Suggest("without --raw")
	}
	o.sections, err = encodeProperties(o.properties)
	return err
}

// published is the command's answer.
type published struct {
	Stream    string  `json:"stream"`
	Messages  uint64  `json:"messages"`
	Confirmed uint64  `json:"confirmed"`
	Refused   uint64  `json:"refused"`
	Seconds   float64 `json:"seconds"`
	// Before counts the confirmed lines that an earlier run had stored. Repeated counts the lines
	// that may be stored twice.
	Before   uint64 `json:"stored_before,omitempty"`
	Repeated uint64 `json:"maybe_stored_twice,omitempty"`
}

func (r *published) print(w io.Writer) error {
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
	if o.routingKey != "" {
		if p.stream, err = o.partition(ctx, cfg, stream); err != nil {
			return o.access.Problem(err, stream)
		}
	}
	watch := terminal.Watchdog{Terminal: t, Limit: o.access.Timeout, Poll: p.waitingFor}
	ctx, end := watch.Start(ctx)
	defer end()
	shown := terminal.ShowProgress(t, func() string {
		return fmt.Sprintf("%s sent, %s confirmed, %s", output.Count(p.sent.Load()), output.Count(p.confirmed.Load()), output.Rate(p.confirmed.Load(), p.took()))
	})
	err = p.untilDone(ctx, newLineReader(in, o.raw, t.Err))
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
	begin                    time.Time // written before pub
	last                     uint64    // the broker's last publishing id at the start; written before pub
	sent, confirmed, refused atomic.Uint64
	refusedWith              atomic.Uint32
	before                   atomic.Uint64                            // lines that an earlier run has stored
	pub                      atomic.Pointer[client.ReliablePublisher] // nil until it is declared
}

// result returns the counts so far.
func (p *publishRun) result() published {
	r := published{
		Stream: p.stream, Messages: p.sent.Load(), Confirmed: p.confirmed.Load(), Refused: p.refused.Load(),
		Seconds: p.took().Seconds(), Before: p.before.Load(),
	}
	if pub := p.pub.Load(); pub != nil {
		r.Repeated = pub.Repeated()
	}
	return r
}

// took returns the time since the publisher was declared.
func (p *publishRun) took() time.Duration {
	if p.pub.Load() == nil {
		return 0
	}
	return time.Since(p.begin)
}

// waitingFor is the watchdog's Poll.
func (p *publishRun) waitingFor() (counter uint64, what string) {
	pub := p.pub.Load()
	if pub == nil {
		return 0, fmt.Sprintf("a leader of %s (%s)", p.stream, p.access.Addr)
	}
	counter = 1 + p.confirmed.Load() + p.refused.Load()
	if err := pub.Outage(); err != nil {
		return counter, fmt.Sprintf("a node that takes messages for %s: %v", p.stream, err)
	}
	if n := pub.Unconfirmed(); n > 0 {
		what = fmt.Sprintf("%s to be confirmed: a majority of the replicas of %s must have them on disk", output.Plural(n, "message"), p.stream)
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
	// The watchdog times out first. It tracks confirms across all reconnections.
	how := client.Recovery{Patience: 2 * p.access.Timeout}
	pub, err := client.NewReliablePublisher(ctx, p.cfg, how, client.PublisherConfig{
		Stream: p.stream, Reference: p.name,
		Confirmed: func(ids []uint64) { p.confirmed.Add(uint64(len(ids))) },
		Refused: func(list []wire.PublishingError) {
			p.refused.Add(uint64(len(list)))
			p.refusedWith.Store(uint32(list[0].Code))
		},
	})
	if client.Code(err) == wire.CodeStreamDoesNotExist {
		return explainMissing(ctx, p.cfg, p.stream, err)
	}
	if err != nil {
		return err
	}
	defer pub.Close()
	defer context.AfterFunc(ctx, pub.Close)() // only Close unblocks a Send that waits for the window
	p.begin, p.last = time.Now(), pub.Last()
	p.pub.Store(pub)
	switch err := p.send(ctx, pub, in); {
	case errors.Is(err, client.ErrTooLarge) && pub.Err() == nil:
		line := p.sent.Swap(p.sent.Load() - 1) // it was counted, but not sent
		return cmp.Or[error](pub.Drain(ctx), terminal.Fail(terminal.Failed, "line %d does not fit into a frame: %w", line, err).
			Suggest("shorter lines, or a higher stream.frame_max on the nodes"))
	case err != nil:
		return err
	}
	return pub.Drain(ctx)
}

// send publishes line by line. It flushes whenever the input buffer is empty, so that lines from a
// slow pipe are not delayed.
func (p *publishRun) send(ctx context.Context, pub *client.ReliablePublisher, lines *lineReader) error {
	id := p.offset()
	var message []byte
	for {
		if lines.drained() && ctx.Err() != nil { // checking ctx for every line would cost 10 %
			return ctx.Err()
		}
		text, err := lines.next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return cmp.Or[error](pub.Drain(ctx), terminal.Fail(terminal.Failed, "can't read the input at line %d: %w", p.sent.Load()+1, err))
		}
		p.sent.Add(1)
		if id++; id <= p.last && len(text) <= frameMax {
			p.before.Add(1)
			p.confirmed.Add(1)
			continue
		}
		body := text
		if !p.raw {
			message = amqp.AppendData(append(message[:0], p.sections...), text)
			body = message
		}
		if err := p.sendOne(pub, id, body); err != nil {
			return err
		}
		if lines.drained() {
			if err := pub.Flush(); err != nil {
				return err
			}
		}
	}
}

// offset returns the first line's publishing id minus one.
func (p *publishRun) offset() uint64 {
	if p.resume {
		return 0
	}
	return p.last
}

func (o *publishOptions) sendOne(pub *client.ReliablePublisher, id uint64, message []byte) error {
	if o.filter != "" {
		return pub.SendFiltered(id, o.filter, message)
	}
	return pub.Send(id, message)
}

// explainFailure explains why a run stopped early.
func (p *publishRun) explainFailure(ctx context.Context, err error, result published) error {
	var b, waited *terminal.Problem
	so := p.confirmedLines(result)
	unanswered := p.pub.Load() == nil && errors.Is(err, net.ErrClosed) // the handshake timed out
	switch {
	case errors.As(context.Cause(ctx), &waited) && !unanswered:
		b = waited.Because(so).Suggest("millrace replica list "+terminal.ShellWord(p.stream)+"    which replicas are there", "--timeout 5m    wait longer")
	case ctx.Err() != nil && waited == nil:
		b = terminal.Fail(terminal.Failed, "interrupted after %s, of which %d are confirmed", output.Plural(result.Messages, "message"), result.Confirmed).Because(so)
	case errors.Is(err, client.ErrTakenOver):
		b = terminal.Fail(terminal.Conflict, "another publisher has taken over the name %q", p.name).Because(so)
	default:
		b = terminal.Explain(p.access.Problem(err, p.stream))
		if p.pub.Load() != nil {
			b.Because(so)
		}
	}
	if p.resume {
		return b.Suggest("the same command again: what is stored is not stored twice")
	}
	return b
}

// confirmedLines says which lines are stored for certain.
func (p *publishRun) confirmedLines(result published) string {
	pub := p.pub.Load()
	if pub == nil {
		return "no line was sent"
	}
	upTo := min(pub.SettledUpTo()-min(p.offset(), pub.SettledUpTo()), result.Messages)
	text := fmt.Sprintf("lines 1 to %d are confirmed", upTo)
	if result.Refused > 0 {
		text += fmt.Sprintf(", except %d that were refused", result.Refused)
	}
	rest := output.Plural(result.Messages-upTo, "line")
	switch {
	case result.Messages == 0:
		return "no line was sent"
	case upTo == 0:
		return fmt.Sprintf("no line is confirmed; %s may be stored all the same", rest)
	case upTo < result.Messages:
		text += fmt.Sprintf("; %s after them may be stored all the same", rest)
	}
	return text
}
