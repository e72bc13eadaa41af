package applications

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/wire/amqp"
)

// backlogChunks are published between the runs. Several tell a start at last from one at first, or at offset 1.
const backlogChunks = 3

// A Growth runs a client's applications on super streams, before and after a Change. In the second run, each group
// has two members.
type Growth struct {
	Client  string
	Program Program
	Address string // of the stream port
	// Apply changes a super stream, whose consumer has the same name. Its second partition is NAME-1.
	Apply func(change Change, name string)

	conn       *client.Conn
	apps       []partitioned
	partitions []*partition

	mu       sync.Mutex
	received map[message]bool // in the present run
}

// A message has its partition's name as its body.
type message struct {
	partition string
	offset    int
}

type partition struct {
	name      string
	app       partitioned
	publisher *client.Publisher
	end       int
	wanted    int // the first offset that the second run has to read
	excused   int // it may miss those before this one
}

// Misses describes the messages that applications have missed, with a line for each partition.
type Misses struct {
	Applications    int
	Faults, Excused []string
}

// Run plays both runs.
func (g *Growth) Run(ctx context.Context) (_ Misses, err error) {
	if g.conn, err = client.Dial(ctx, client.Config{Addr: g.Address, Timeout: hangs}); err != nil {
		return Misses{}, err
	}
	defer g.conn.Close()
	g.apps = allPartitioned(g.Client)
	if err := g.create(ctx); err != nil {
		return Misses{}, err
	}
	if err := g.run(ctx, g.apps); err != nil {
		return Misses{}, fmt.Errorf("the first run: %w", err)
	}
	if err := g.change(ctx); err != nil {
		return Misses{}, err
	}
	groups := slices.DeleteFunc(slices.Clone(g.apps), func(a partitioned) bool { return a.Kind != "group" })
	err = g.run(ctx, g.apps, groups)
	return g.misses(), err
}

func (g *Growth) create(ctx context.Context) error {
	for _, a := range g.apps {
		streams := []string{a.name() + "-0"}
		if a.change == Rewind {
			streams = append(streams, a.name()+"-1")
		}
		if err := g.conn.CreateSuperStream(ctx, a.name(), streams, []string{"0", "1"}[:len(streams)], nil); err != nil {
			return err
		}
		if err := g.add(ctx, a, streams...); err != nil {
			return err
		}
	}
	return g.publish(ctx) // so that the first run stores more than offset 0
}

func (g *Growth) add(ctx context.Context, a partitioned, streams ...string) error {
	for _, stream := range streams {
		publisher, err := g.conn.DeclarePublisher(ctx, client.PublisherConfig{Stream: stream})
		if err != nil {
			return err
		}
		g.partitions = append(g.partitions, &partition{name: stream, app: a, publisher: publisher})
	}
	return nil
}

// change applies the changes, and publishes the backlog.
func (g *Growth) change(ctx context.Context) (err error) {
	for _, a := range g.apps {
		if g.Apply(a.change, a.name()); a.change != Rewind {
			err = errors.Join(err, g.add(ctx, a, a.name()+"-1"))
		}
	}
	for _, p := range g.partitions {
		if p.end == 0 || p.app.change == Rewind {
			p.excused = p.app.mayMiss(p.end + backlogChunks)
		} else {
			p.wanted = p.end
		}
	}
	for range backlogChunks {
		err = errors.Join(err, g.publish(ctx))
	}
	return err
}

// publish adds a chunk with one message to each partition.
func (g *Growth) publish(ctx context.Context) (err error) {
	for _, p := range g.partitions {
		_, failure := p.publisher.Publish(amqp.AppendData(nil, []byte(p.name)))
		err = errors.Join(err, failure, p.publisher.Flush())
		p.end++
	}
	for _, p := range g.partitions {
		err = errors.Join(err, p.publisher.Drain(ctx))
	}
	return err
}

// run starts a program for each list at the same time. Once all have subscribed, it publishes a last message to each
// partition, waits for those, and stops the programs.
func (g *Growth) run(ctx context.Context, lists ...[]partitioned) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*hangs)
	defer cancel()
	g.received = map[message]bool{}
	var subscribing sync.WaitGroup
	var stops []func() error
	for _, apps := range lists {
		subscribing.Add(1)
		stops = append(stops, g.start(ctx, apps, sync.OnceFunc(subscribing.Done)))
	}
	subscribing.Wait()
	if err = g.publish(ctx); err == nil {
		err = g.awaitEnds()
	}
	for _, stop := range stops {
		err = errors.Join(err, stop())
	}
	return err
}

// start calls ready when the program has subscribed or failed.
func (g *Growth) start(ctx context.Context, apps []partitioned, ready func()) (stop func() error) {
	var orders string
	for _, a := range apps {
		orders += fmt.Sprintf("%s %s %s %s %d", a.name(), a.Kind, a.Tracking, a.Start, time.Now().UnixMilli())
		for _, p := range g.partitions {
			if p.app == a {
				orders += " " + p.name
			}
		}
		orders += "\n"
	}
	in, input := io.Pipe()
	output, out := io.Pipe()
	var running sync.WaitGroup
	var failure error
	running.Go(func() { failure = errors.Join(g.Program(ctx, g.Address, in, out), in.Close(), out.Close()) })
	running.Go(func() { fmt.Fprintln(input, orders) })
	running.Go(func() { g.read(output, ready) })
	return func() error {
		_ = input.Close()
		running.Wait()
		return failure
	}
}

func (g *Growth) read(output io.Reader, ready func()) {
	defer ready()
	for lines := bufio.NewScanner(output); lines.Scan(); {
		var name string
		var m message
		if _, err := fmt.Sscan(lines.Text(), &name, &m.offset, &m.partition); err == nil {
			g.mu.Lock()
			g.received[m] = true
			g.mu.Unlock()
		} else if name == "ready" {
			ready()
		}
	}
}

func (g *Growth) has(p *partition, offset int) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.received[message{p.name, offset}]
}

func (g *Growth) awaitEnds() error {
	deadline := time.Now().Add(hangs)
	tick := time.Tick(50 * time.Millisecond)
	for _, p := range g.partitions {
		for !g.has(p, p.end-1) {
			if now := <-tick; now.After(deadline) {
				return fmt.Errorf("the last message of %s has not arrived", p.name)
			}
		}
	}
	return nil
}

func (g *Growth) misses() Misses {
	all := Misses{Applications: len(g.apps)}
	for _, p := range g.partitions {
		var missed []int
		for offset := p.wanted; offset < p.end; offset++ {
			if !g.has(p, offset) {
				missed = append(missed, offset)
			}
		}
		switch line := fmt.Sprintf("%s misses %v of %d messages", p.name, missed, p.end); {
		case missed == nil:
		case slices.Max(missed) < p.excused:
			all.Excused = append(all.Excused, line)
		default:
			all.Faults = append(all.Faults, line)
		}
	}
	return all
}
