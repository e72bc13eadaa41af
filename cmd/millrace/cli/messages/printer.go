package messages

import (
	"bufio"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"sync"

	"github.com/millrace/millrace/admin/console"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
	"github.com/millrace/millrace/wire/amqp"
)

// A printer writes the messages of one or more readers.
type printer struct {
	o           *consumeOptions
	t           *terminal.Terminal
	nameStreams bool // JSON names each message's partition
	fromBucket  bool
	full        chan struct{} // closed when --count messages are printed
	startNoted  sync.Once     // one note serves all partitions

	mu      sync.Mutex // guards what follows
	out     *bufio.Writer
	left    uint64 // of --count
	matched bool   // a message has passed --where
	printed bool   // and the search too
}

func newPrinter(o *consumeOptions, t *terminal.Terminal) *printer {
	return &printer{
		o: o, t: t, full: make(chan struct{}),
		out: bufio.NewWriterSize(t.Out, 64<<10), left: cmp.Or(o.count, math.MaxUint64),
	}
}

func (p *printer) note(format string, args ...any) {
	fmt.Fprintln(p.t.Err, "note:", terminal.Sprintf(format, args...))
}

// printChunk prints the records of a span, which has no end if its to is 0. It returns the offset after
// the last record that it has printed or hidden, or 0 if there is none.
func (p *printer) printChunk(stream string, d *client.Delivery, wanted span) (next uint64, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for record, unreadable := range d.Records() {
		if p.left == 0 || wanted.to > 0 && uint64(record.Offset) >= wanted.to {
			break
		}
		if unreadable != nil {
			err = p.cannotUnpack(stream, d, unreadable)
			break
		}
		if uint64(record.Offset) >= wanted.from {
			p.matched = true
			p.print(stream, record)
		}
		next = uint64(record.Offset) + 1
	}
	if failed := p.out.Flush(); failed != nil {
		return 0, terminal.Fail(terminal.Failed, "can't write the messages: %w", failed)
	}
	return next, err
}

func (p *printer) cannotUnpack(stream string, d *client.Delivery, err error) error {
	after := uint64(d.Header.Next())
	skip := shell.Millrace("consume", stream).In(p.o.access.VHost).With("--offset", after).String()
	if p.fromBucket {
		skip = fmt.Sprintf("--offset %d", after)
	} else if p.o.name != "" {
		skip = shell.Millrace("tracking set", stream, p.o.name, after-1).In(p.o.access.VHost).String()
	}
	return terminal.Fail(terminal.Failed, "stream %q has messages that can't be unpacked: %w", stream, err).
		Because("a publisher sent a malformed sub-batch, or used an unknown compression").Suggest(skip + "    go on after it")
}

// record is a message in JSON.
type record struct {
	Stream    string `json:"stream,omitempty"`
	Offset    uint64 `json:"offset"`
	Timestamp int64  `json:"timestamp_ms"`
	amqp.Message
}

// print writes a message unless the search hides it. The next Flush reports a failed write.
func (p *printer) print(stream string, m client.Record) {
	if !p.o.conditions.Matches(m.Message, int64(m.Timestamp)) {
		return
	}
	p.printed = true
	body := m.Message
	decode := amqp.Raw
	if !p.o.raw {
		decode = amqp.Decode
		if inner, ok := amqp.Body(body); ok {
			body = inner
		} else if console.HasNullBody(body) {
			body = nil
		}
	}
	switch {
	case p.o.format == "json":
		if !p.nameStreams {
			stream = ""
		}
		_ = json.NewEncoder(p.out).Encode(record{stream, uint64(m.Offset), int64(m.Timestamp), decode(m.Message)})
	case p.o.format == "hex":
		p.printLine(hex.AppendEncode(nil, body))
	case p.t.OutTTY:
		p.printLine(terminal.Escape(nil, body))
	default:
		p.printLine(body)
	}
	p.left--
	if p.left == 0 {
		close(p.full)
	}
}

func (p *printer) printLine(line []byte) {
	_, _ = p.out.Write(line)
	_ = p.out.WriteByte('\n')
}
