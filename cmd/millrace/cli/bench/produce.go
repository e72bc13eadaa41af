package bench

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/wire"
)

// Counters feed the progress line.
type Counters struct{ Sent, Confirmed, Consumed atomic.Uint64 }

// Runner runs loads against one broker.
type Runner struct {
	Config  client.Config
	Streams []string // at least one; assigned round-robin to producers and consumers
	Server  *Process // nil: not watched
	// Here has consumers read from the broker at Config.Addr, whether it leads
	// their streams or not.
	Here bool
	Counters
}

// Produce publishes as fast as the limit on unconfirmed messages allows, or at the load's rate,
// and waits for all confirms. After an error, the result covers the time until then.
func (r *Runner) Produce(ctx context.Context, load Load) (Result, error) {
	result := Result{Kind: "produce", Load: load, Started: time.Now()}
	producers, err := r.producers(ctx, load, &result)
	if err != nil {
		return result, err
	}
	begin := time.Now()
	failure := r.run(ctx, producers, begin)
	elapsed := time.Since(begin)
	result.Messages = result.closeProducers(producers, failure)
	result.finish(result.Messages*uint64(load.Size), elapsed)
	if failure != nil {
		return result, failure
	}
	return result, r.Server.into(&result)
}

// closeProducers ends the producers, collects their measurements and returns the number of confirms.
func (r *Result) closeProducers(producers []*producer, failure error) (confirmed uint64) {
	confirms := newHistogram()
	for _, p := range producers {
		hangUp(p.conn, failure)
		confirms.Merge(p.latency)
		confirmed += p.confirmed
		r.Refused += p.refused
	}
	r.Confirm = summary(confirms)
	return confirmed
}

// hangUp closes a connection, after which no callback runs. After a failure it does not wait for
// the broker, which may hang.
func hangUp(conn *client.Conn, failure error) {
	if failure != nil {
		conn.Abort()
	}
	conn.Close()
}

// run runs all producers and returns the first failure.
func (r *Runner) run(ctx context.Context, producers []*producer, begin time.Time) error {
	return inParallel(producers, func(p *producer) error { return p.run(ctx, begin) })
}

// inParallel calls run for all workers at once, waits for them and returns the first failure.
func inParallel[T any](workers []T, run func(T) error) error {
	var all errgroup.Group
	for _, w := range workers {
		all.Go(func() error { return run(w) })
	}
	return all.Wait()
}

// producer publishes on a connection of its own.
type producer struct {
	load  Load // Messages is its own share; Rate is that of all producers
	conn  *client.Conn
	pub   *client.Publisher
	total *Counters
	body  []byte

	// due holds when each frame in flight was due, by number modulo its length.
	due   []atomic.Int64 // nanoseconds since the epoch
	frame uint64         // number of the frame being built

	mu                 sync.Mutex // guards the fields below
	latency            *hdrhistogram.Histogram
	confirmed, refused uint64
}

func (r *Runner) producers(ctx context.Context, load Load, result *Result) ([]*producer, error) {
	var list []*producer
	for i := range load.Producers {
		share := load
		share.Messages = load.Messages / uint64(load.Producers)
		if uint64(i) < load.Messages%uint64(load.Producers) {
			share.Messages++
		}
		if load.Messages > 0 && share.Messages == 0 {
			break // 0 would mean "until the time is over"
		}
		p, err := r.producer(ctx, share, r.Streams[i%len(r.Streams)])
		if err != nil {
			return nil, fmt.Errorf("producer %d: %w", i+1, err)
		}
		list = append(list, p)
	}
	result.Broker = list[0].conn.Server.Properties
	return list, nil
}

func (r *Runner) producer(ctx context.Context, load Load, stream string) (*producer, error) {
	conn, err := client.DialLeader(ctx, r.Config, stream)
	if err != nil {
		return nil, err
	}
	p := &producer{
		load: load, conn: conn, total: &r.Counters, body: make([]byte, max(load.Size, 8)), latency: newHistogram(),
		due: make([]atomic.Int64, load.Window/load.Frame+2),
	}
	p.pub, err = conn.DeclarePublisher(ctx, client.PublisherConfig{
		Stream: stream, FrameMessages: load.Frame, Window: load.Window,
		Confirmed: p.confirm,
		Refused: func(list []wire.PublishingError) {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.refused += uint64(len(list))
		},
	})
	if err != nil {
		conn.Close()
		return nil, err
	}
	return p, nil
}

// confirm records, for each frame that ids touch, how late its confirm is.
// Publishing ids count from 1, so id n is in frame (n − 1) / Frame.
func (p *producer) confirm(ids []uint64) {
	now := time.Now().UnixNano()
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := 0; i < len(ids); {
		frame := (ids[i] - 1) / uint64(p.load.Frame)
		n := i + 1
		for n < len(ids) && (ids[n]-1)/uint64(p.load.Frame) == frame {
			n++
		}
		due := p.due[frame%uint64(len(p.due))].Load()
		record(p.latency, time.Duration(now-due), int64(n-i))
		i = n
	}
	p.confirmed += uint64(len(ids))
	p.total.Confirmed.Add(uint64(len(ids)))
}

func (p *producer) run(ctx context.Context, begin time.Time) error {
	var timer Timer
	defer timer.Close()
	end := begin.Add(p.load.Time)
	for sent := uint64(0); p.load.Messages == 0 || sent < p.load.Messages; {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		now := time.Now()
		if p.load.Messages == 0 && !now.Before(end) {
			break
		}
		due := now
		if p.load.Rate > 0 {
			due = begin.Add(time.Duration(float64(sent) * float64(p.load.Producers) / float64(p.load.Rate) * 1e9))
		}
		if p.load.Messages == 0 && !due.Before(end) {
			return cmp.Or(wait(ctx, end.Sub(now)), p.pub.Drain(ctx))
		}
		if due.After(now) {
			if err := timer.Until(ctx, due); err != nil {
				return err
			}
		}
		n := uint64(p.load.Frame)
		if p.load.Messages > 0 {
			n = min(n, p.load.Messages-sent)
		}
		if err := p.sendFrame(due, int(n)); err != nil {
			return err
		}
		sent += n
	}
	return p.pub.Drain(ctx)
}

// sendFrame sends n messages. Each body starts with the due time.
func (p *producer) sendFrame(due time.Time, n int) error {
	p.due[p.frame%uint64(len(p.due))].Store(due.UnixNano())
	p.frame++
	binary.BigEndian.PutUint64(p.body, uint64(due.UnixNano()))
	for range n {
		if _, err := p.pub.Publish(p.body[:p.load.Size]); err != nil {
			return err
		}
	}
	p.total.Sent.Add(uint64(n))
	return p.pub.Flush()
}
