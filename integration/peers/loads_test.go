package peers

import (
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
	l.Rate, l.Messages = perSecond, uint64(each*l.Streams)
	return l
}

func publish(l bench.Load) load {
	return load{round: func(r *round) { r.measure(r.driver.publish(r, lasting(l, r.span))) }}
}

func endToEnd(l bench.Load, perSecond int) load {
	return load{latency: true, round: func(r *round) { r.measure(r.driver.endToEnd(r, paced(l, r.rate(perSecond), r.span))) }}
}

// read fills new streams, and measures the first read of them. The amount is what the slowest broker
// takes in about four rounds: 2 million messages of 100 B.
func read(l bench.Load) load {
	return load{round: func(r *round) {
		const bytesPerSecond, overheadBytes = 500e6, 200
		fill, share := l, l
		share.Messages = uint64(r.span.Seconds()*bytesPerSecond) / uint64((l.Size+overheadBytes)*l.Streams)
		fill.Messages = share.Messages * uint64(l.Streams)
		runner := r.newRunner(l.Streams, nil)
		r.complete(runner.Produce(r.ctx, fill))
		r.measure(func() (bench.Result, error) { return runner.Consume(r.ctx, share) })
		// One read is too short for a profile.
		for begin := time.Now(); r.startProfiler != nil && time.Since(begin) < r.span; {
			r.complete(runner.Consume(r.ctx, share))
		}
	}}
}

// A manyStreamsDriver can publish to many streams of a single node over few connections.
type manyStreamsDriver interface {
	create(r *round, count int) (streams []string)
	senders(r *round, streams []string) (send func(stream int, body []byte) error, drain func() error)
}

// manyStreams returns as many streams as -streams says. A broker that outlives the round keeps them.
func (r *round) manyStreams() []string {
	if r.many == nil {
		r.many = r.driver.(manyStreamsDriver).create(r, *streamCount)
	}
	return r.many
}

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
	r.measure(func() (bench.Result, error) { return sendFor(2 * r.span) })
}

// spread sends 10,000 messages a second to many streams in turn, and measures their confirms. If
// writesMax is not 0, it caps the nodes' disk writes a second. Millrace's round with many streams
// then lasts until the shared log has filled a file, so that the checkpoint's writes count too.
func spread(writesMax int) load {
	l := load{latency: true, cold: true, many: true}
	if writesMax > 0 {
		l.needs = canCapDisk
	}
	l.round = func(r *round) {
		traffic, span := single, r.span
		var streams []string
		switch {
		case r.subject == disk:
			r.measure(r.driver.endToEnd(r, paced(traffic, 10_000, span)))
			return
		case r.subject.oneStream:
			streams = r.newRunner(1, nil).Streams
		case writesMax > 0 && !r.subject.isOtherBroker():
			streams, span = r.manyStreams(), 8*r.span
		default:
			streams = r.manyStreams()
		}
		traffic.Streams = len(streams)
		warmUp, measured := paced(traffic, 10_000, r.span/4), paced(traffic, r.rate(10_000), span)
		unmeasured, due := int(warmUp.Messages), make([]atomic.Int64, measured.Messages)
		confirms := newArrivals(len(due))
		send, drain := r.senders(streams, func(stream int, ids []uint64) {
			for _, id := range ids { // each publisher counts from 1
				if i := int(id-1)*traffic.Streams + stream - unmeasured; i >= 0 {
					confirms.add(due[i].Load())
				}
			}
		})
		check(r.t, pace(r.ctx, warmUp, func(i int, body []byte) error { return send(i%traffic.Streams, body) }))
		check(r.t, drain())
		if writesMax > 0 {
			capDisk(r.t, writesMax, r.pids)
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
