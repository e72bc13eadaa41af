package peers

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/bench"
)

// lasting returns a load that publishes as fast as it can for a time.
func lasting(l bench.Load, span time.Duration) bench.Load {
	l.Time = span
	return l
}

// paced returns a load that publishes at a fixed rate for a time, equally to all streams.
func paced(l bench.Load, perSecond int, span time.Duration) bench.Load {
	each := max(1, int(span.Seconds()*float64(perSecond))/l.Streams)
	l.Rate = perSecond
	l.Messages = uint64(each * l.Streams)
	return l
}

func publish(l bench.Load) load {
	return load{round: func(r *round) { r.measure(r.driver.publish(r, lasting(l, r.span))) }}
}

func endToEnd(l bench.Load, perSecond int) load {
	return load{latency: true, round: func(r *round) { r.measure(r.driver.(latencyDriver).endToEnd(r, paced(l, r.rate(perSecond), r.span))) }}
}

// read fills a stream with 2 million messages, and reads it again and again.
func read(l bench.Load) load {
	return load{round: func(r *round) {
		all := l
		all.Messages = uint64(2e6 * r.span.Seconds() / defaultSpan.Seconds())
		runner := r.newRunner(1, nil)
		r.complete(runner.Produce(r.ctx, all))
		flushDisk(r.t)
		once := func(context.Context) (bench.Result, error) { return runner.Consume(r.ctx, all) }
		r.measure(func() (bench.Result, error) { return repeat(r.ctx, r.span, l.Size, once) })
	}}
}

// repeat adds up passes over a stream, for a time or for roundBytesMax. A pass may stop when its
// context ends, and measures its own time.
func repeat(ctx context.Context, span time.Duration, size int, pass func(context.Context) (bench.Result, error)) (sum bench.Result, err error) {
	ctx, cancel := context.WithTimeout(ctx, span)
	defer cancel()
	for err == nil && ctx.Err() == nil && sum.Messages*uint64(size) < roundBytesMax {
		var one bench.Result
		one, err = pass(ctx)
		sum.Messages += one.Messages
		sum.Seconds += one.Seconds
		sum.OutOfOrder += one.OutOfOrder
	}
	sum.PerSecond = float64(sum.Messages) / sum.Seconds
	return sum, err
}

// A manyStreamsDriver can publish to many streams of a single node over few connections.
type manyStreamsDriver interface {
	create(r *round, count int) (streams []string)
	senders(r *round, streams []string) (send func(stream int, body []byte) error, drain func() error)
}

// manyStreams creates as many streams as -streams says.
func (r *round) manyStreams() []string { return r.driver.(manyStreamsDriver).create(r, *streamCount) }

// quietStreams sends a message a second to each of many streams, spread evenly over the second.
func quietStreams(r *round) {
	driver, streams := r.driver.(manyStreamsDriver), r.manyStreams()
	send, drain := driver.senders(r, streams)
	sendFor := func(span time.Duration) (bench.Result, error) {
		l := paced(single, r.rate(len(streams)), span)
		err := pace(r.ctx, l, func(i int, body []byte) error { return send(i%len(streams), body) })
		return bench.Result{Messages: l.Messages}, errors.Join(err, drain())
	}
	r.complete(sendFor(time.Second)) // a stream's first message may create files
	r.measure(func() (bench.Result, error) { return sendFor(r.span) })
}

// spread sends single messages to many streams in turn, and measures their confirms.
type spread struct {
	perSecond int
	writesMax int // caps the nodes' disk writes a second, unless it is 0
	span      time.Duration
	// atOnce measures a node's first seconds under load, in which its heap grows and it finds the disk's cap. So there is no
	// warm-up, and the span does not scale, because the p99 depends on those seconds' share of it.
	atOnce bool
}

const (
	// checkpointSpan lets the shared log fill a file, so that the checkpoint's writes count too.
	checkpointSpan = 20 * time.Second
	// holdsSpan includes the ends of two holds of the slow spacing; see stallSeries in package vfs.
	holdsSpan = 3 * time.Minute
)

func (s spread) load() load {
	l := load{latency: true, cold: true, many: true}
	if s.writesMax > 0 {
		l.needs = canCapDisk
	}
	l.round = func(r *round) {
		traffic := single
		span := scaled(s.span)
		if s.atOnce {
			span = s.span
		}
		var streams []string
		switch {
		case r.subject == disk:
			r.measure(r.driver.(latencyDriver).endToEnd(r, paced(traffic, s.perSecond, span)))
			return
		case r.subject.oneStream:
			streams = r.newRunner(1, nil).Streams
		default:
			streams = r.manyStreams()
		}
		traffic.Streams = len(streams)
		warmUp, measured := paced(traffic, s.perSecond, r.span/warmUpShare), paced(traffic, r.rate(s.perSecond), span)
		if s.atOnce {
			warmUp.Messages = 0
		}
		unmeasured, due := int(warmUp.Messages), make([]atomic.Int64, measured.Messages)
		confirms := newArrivals(len(due))
		send, drain := streamDriver{}.sendersInTurn(r, streams, func(i int) {
			if i >= unmeasured {
				confirms.add(due[i-unmeasured].Load())
			}
		})
		check(r.t, pace(r.ctx, warmUp, func(i int, body []byte) error { return send(i%traffic.Streams, body) }))
		check(r.t, drain())
		if s.writesMax > 0 {
			capDisk(r.t, s.writesMax, r.pids)
			defer r.countWrites()()
		}
		r.measure(func() (bench.Result, error) {
			begin := time.Now()
			err := pace(r.ctx, measured, func(i int, body []byte) error {
				due[i].Store(dueTime(body))
				return send(i%traffic.Streams, body)
			})
			if err := errors.Join(err, drain()); err != nil {
				return bench.Result{}, err
			}
			perSecond := float64(len(due)) / time.Since(begin).Seconds()
			latency, err := confirms.await(r.ctx)
			return bench.Result{Messages: measured.Messages, PerSecond: perSecond, Confirm: latency}, err
		})
	}
	return l
}
