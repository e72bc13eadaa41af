package peers

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/cli/bench"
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

type source int

const (
	fromLeader source = iota
	fromFollower
)

// read fills new streams, and measures the first read of them. The amount is what the slowest broker
// takes in about five rounds: 3 million messages of 100 B, or 735,000 of 1 KiB.
func read(l bench.Load, from source) load {
	return load{round: func(r *round) {
		const bytesPerSecond, overheadBytes = 750e6, 200
		fill, share := l, l
		share.Messages = uint64(r.span.Seconds()*bytesPerSecond) / uint64((l.Size+overheadBytes)*l.Streams)
		fill.Messages = share.Messages * uint64(l.Streams)
		runner := r.newRunner(l.Streams, nil)
		r.complete(runner.Produce(r.ctx, fill))
		if from == fromFollower {
			runner.Here, runner.Config.Addr = true, r.addrs[len(r.addrs)-1]
		}
		r.measure(func() (bench.Result, error) { return runner.Consume(r.ctx, share) })
		// One read is too short for a profile.
		for begin := time.Now(); r.startProfiler != nil && time.Since(begin) < r.span; {
			r.complete(runner.Consume(r.ctx, share))
		}
	}}
}

func storeOffsets(r *round) {
	runner := r.newRunner(1, nil)
	// One message lets the final check find the stream's end without a timeout.
	l := bench.TrackingLoad{References: 10, Connections: 1, QueryEvery: 1000, Fill: 1, Publish: lasting(small, r.span)}
	l.Publish.Producers = 0
	r.measure(func() (bench.Result, error) {
		result, err := runner.Tracking(r.ctx, l)
		r.figures[queryP99] = result.Query.P99
		return bench.Result{Messages: result.Stores, PerSecond: result.StoresPerSecond, Refused: result.Wrong + result.Forgotten}, err
	})
}

// A manyStreamsDriver can publish to many streams of a single node over few connections.
type manyStreamsDriver interface {
	create(r *round, streams []string)
	senders(r *round, streams []string) (send func(stream int, body []byte) error, drain func() error)
}

// manyStreams sends a message a second to each of many streams, spread evenly over the second.
func manyStreams(r *round) {
	driver, streams := r.driver.(manyStreamsDriver), streamNames(*streamCount)
	begin := time.Now()
	driver.create(r, streams)
	r.figures[creation] = time.Since(begin).Seconds()
	send, drain := driver.senders(r, streams)
	sendFor := func(span time.Duration) (bench.Result, error) {
		l := paced(single, r.rate(len(streams)), span)
		err := pace(r.ctx, l, func(i int, body []byte) error { return send(i%len(streams), body) })
		return bench.Result{Messages: l.Messages}, errors.Join(err, drain())
	}
	r.complete(sendFor(time.Second)) // a stream's first message may create files
	r.measure(func() (bench.Result, error) { return sendFor(r.span) })
}

// spread sends 10,000 messages a second to many streams in turn, and measures their confirms. If
// writesMax is not 0, it caps the nodes' disk writes a second. The round then lasts until the shared
// log has filled a file, so that the checkpoint's writes count too.
func spread(writesMax int) load {
	l, spans := load{latency: true, cold: true}, time.Duration(2)
	if writesMax > 0 {
		l.needs, spans = canCapDisk, 8
	}
	l.round = func(r *round) {
		traffic := single
		if !r.subject.oneStream {
			traffic.Streams = *streamCount
		}
		warmUp, measured := paced(traffic, 10_000, r.span/4), paced(traffic, r.rate(10_000), spans*r.span)
		unmeasured, due := int(warmUp.Messages), make([]atomic.Int64, measured.Messages)
		confirms := newArrivals(len(due))
		send, drain := r.senders(r.newRunner(traffic.Streams, nil).Streams, func(stream int, ids []uint64) {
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
