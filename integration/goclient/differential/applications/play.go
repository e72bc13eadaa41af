package applications

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/wire/amqp"
)

// A batch is a range of numbers, which are published together as the bodies of messages.
type batch struct{ from, to int }

// Each stream gets these batches. The start "time" lies between the first two.
var (
	oldest = batch{0, 2}
	older  = batch{3, 5}
)

// startOffset lies inside a chunk.
const startOffset = 4

const runs = 3

// early is published as soon as all have subscribed, late once their groups have surely activated them, and
// between after the run.
func early(run int) batch   { return batch{10*run + 10, 10*run + 11} }
func late(run int) batch    { return batch{10*run + 12, 10*run + 13} }
func between(run int) batch { return batch{10*run + 14, 10*run + 15} }

// hangs bounds the waits that only a broken broker or client reaches.
const hangs = 2 * time.Minute

// A Program runs the applications of one client; see the package's comment.
type Program func(ctx context.Context, address string, in io.Reader, out io.Writer) error

// A Play runs a client's applications three times against one broker.
type Play struct {
	Client  string
	Program Program
	Address string        // of the stream port
	Settle  time.Duration // covers the activation of the groups, and the timers of the library's tracking
	AtEnd   func()        // is called in the last run, when all have their messages; may be nil

	apps       []Application
	publishers map[string]*client.Publisher
	timeMS     int64

	mu       sync.Mutex // guards the fields below
	received Results
	saved    map[string]uint64 // the applications' database
}

// Run returns what each application has received.
func (p *Play) Run(ctx context.Context) (Results, error) {
	conn, err := client.Dial(ctx, client.Config{Addr: p.Address, Timeout: hangs})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	p.apps = All(p.Client)
	p.publishers = map[string]*client.Publisher{}
	p.received = Results{}
	p.saved = map[string]uint64{}
	for _, a := range p.apps {
		if err := conn.Create(ctx, a.Name(), nil); err != nil {
			return nil, err
		}
		if p.publishers[a.Name()], err = conn.DeclarePublisher(ctx, client.PublisherConfig{Stream: a.Name()}); err != nil {
			return nil, err
		}
	}
	err = p.publish(ctx, p.apps, oldest)
	time.Sleep(10 * time.Millisecond) // no chunk may have the start's timestamp
	p.timeMS = time.Now().UnixMilli()
	time.Sleep(10 * time.Millisecond)
	err = errors.Join(err, p.publish(ctx, p.apps, older))
	for run := 0; run < runs && err == nil; run++ {
		err = errors.Join(p.run(ctx, run), p.publish(ctx, p.apps, between(run)))
	}
	return p.received, err
}

func (p *Play) publish(ctx context.Context, apps []Application, b batch) (err error) {
	for _, a := range apps {
		publisher := p.publishers[a.Name()]
		for n := b.from; n <= b.to && err == nil; n++ {
			_, err = publisher.Publish(amqp.AppendData(nil, []byte(strconv.Itoa(n))))
		}
		err = errors.Join(err, publisher.Flush())
	}
	for _, a := range apps {
		err = errors.Join(err, p.publishers[a.Name()].Drain(ctx))
	}
	return err
}

// run starts the program, feeds its streams, and stops it.
func (p *Play) run(ctx context.Context, run int) error {
	ctx, cancel := context.WithTimeout(ctx, hangs)
	defer cancel()
	in, input := io.Pipe()
	output, out := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		ended <- errors.Join(p.Program(ctx, p.Address, in, out), in.Close(), out.Close())
	}()
	var fed []Application
	var orders string
	for _, a := range p.apps {
		orders += a.line(p.saved[a.Name()], p.timeMS)
		if a.Start != "idle" || run > 0 {
			fed = append(fed, a)
		}
	}
	ready, complete, read := make(chan struct{}), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(read)
		p.read(output, run, len(fed), ready, complete)
	}()
	await := func(event chan struct{}) bool {
		select {
		case <-event:
			return true
		case <-read:
		case <-ctx.Done():
		}
		return false
	}
	_, err := fmt.Fprintln(input, orders)
	if err == nil && await(ready) {
		err = p.publish(ctx, fed, early(run))
		time.Sleep(p.Settle)
		err = errors.Join(err, p.publish(ctx, fed, late(run)))
	}
	if !await(complete) {
		err = errors.Join(err, fmt.Errorf("run %d: not all have received message %d:\n%s", run, late(run).to, p.summary()))
	} else if run == runs-1 && p.AtEnd != nil {
		p.AtEnd()
	}
	err = errors.Join(err, input.Close(), <-ended)
	<-read
	return err
}

// read records a program's output. It closes complete once so many applications have their last message.
func (p *Play) read(output io.Reader, run, fed int, ready, complete chan struct{}) {
	for lines := bufio.NewScanner(output); lines.Scan(); {
		var name string
		var offset uint64
		var number int
		if _, err := fmt.Sscan(lines.Text(), &name, &offset, &number); err != nil {
			if name == "ready" {
				close(ready)
			}
			continue
		}
		p.mu.Lock()
		all := p.received[name]
		all[run] = append(all[run], number)
		p.received[name] = all
		p.saved[name] = offset + 1
		p.mu.Unlock()
		if number == late(run).to {
			if fed--; fed == 0 {
				close(complete)
			}
		}
	}
}

func (p *Play) summary() (text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.apps {
		text += fmt.Sprintln(a.Name(), p.received[a.Name()])
	}
	return text
}
