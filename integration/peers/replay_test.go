package peers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/bench"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/speed"
)

// This file replays messages that arrived one by one, over a delayed link and on loopback.

const (
	linkRoundTrip = 2 * time.Millisecond
	// arrivalRateMax keeps a fast disk from flattering Millrace, which coalesces only messages that are close in time.
	arrivalRateMax = 2000
	// sentBytesMax is more than any broker sends for a message of 100 B.
	sentBytesMax = 200
)

var (
	distantRate = metric{"rate over the link", rate.unit}
	arrivalRate = metric{"rate of arrival", rate.unit}
	roundTrip   = metric{"the link's round trip", " ms"}
	linkLoad    = metric{"share of the link's capacity", " ×"}
)

// A replayDriver fills a stream in which each message has awaited the last one's confirm, and reads it.
type replayDriver interface {
	fillSingly(r *round, l bench.Load) (stream string, fill work)
	// replayer connects to addr. Each call of its result reads from the first message on, until ctx ends.
	replayer(r *round, addr, stream string) func(ctx context.Context, arrived func()) error
}

// replaySingles keeps the brokers for all rounds, because filling takes as long as those.
func replaySingles(t *testing.T, run *run, into *result) {
	l := paced(traffic(1, 100, 1, 1), arrivalRateMax, 3**span)
	var link harness.Link
	link.SetRoundTrip(linkRoundTrip)
	milliseconds, bytesPerSecond := probeLink(t, &link)
	var started []*round
	for _, s := range into.subjects() { // before any time limit begins, because the first start builds NATS
		started = append(started, run.newRound(t, s))
	}
	var plays []func()
	for _, r := range started {
		s := r.subject
		defer r.limitTime(time.Duration(20+10**rounds) * r.span)()
		stream, fill := r.driver.(replayDriver).fillSingly(r, l)
		filled := r.complete(fill())
		plays = append(plays, func() {
			flushDisk(t)
			m := measurements{arrivalRate: filled.PerSecond, roundTrip: milliseconds}
			m[rate] = r.replayRate(r.addrs[0], stream, l.Messages)
			m[distantRate] = r.replayRate(link.Proxy(t, r.addrs[0]), stream, l.Messages)
			m[linkLoad] = m[distantRate] * sentBytesMax / bytesPerSecond
			t.Logf("%s: %v", s.name, m)
			into.rounds[s] = append(into.rounds[s], m)
		})
	}
	for range *rounds {
		for _, play := range plays {
			play()
		}
		slices.Reverse(plays)
	}
}

// replayRate warms up, and then subscribes anew whenever it has read the whole stream.
func (r *round) replayRate(addr, stream string, total uint64) float64 {
	replay := r.driver.(replayDriver).replayer(r, addr, stream)
	once := func(ctx context.Context) (bench.Result, error) {
		ctx, finish := context.WithCancel(ctx)
		defer finish()
		var read atomic.Uint64
		begin := time.Now()
		err := replay(ctx, func() {
			if read.Add(1) >= total {
				finish()
			}
		})
		if read.Load() > total {
			err = fmt.Errorf("got %d messages of %d", read.Load(), total)
		}
		return bench.Result{Messages: read.Load(), Seconds: time.Since(begin).Seconds()}, err
	}
	_, err := repeat(r.ctx, r.span/warmUpShare, single.Size, once)
	check(r.t, err)
	return r.complete(repeat(r.ctx, r.span, single.Size, once)).PerSecond
}

// probeLink measures the link alone, with a server that echoes bytes and then sends all that it can.
func probeLink(t *testing.T, link *harness.Link) (roundTripMilliseconds, bytesPerSecond float64) {
	const echoes, bulkBytes = 100, 256 << 20
	listener, err := net.Listen("tcp", loopback(0))
	check(t, err)
	defer listener.Close()
	near, err := net.Dial("tcp", link.Proxy(t, listener.Addr().String()))
	check(t, err)
	defer near.Close()
	far, err := listener.Accept()
	check(t, err)
	go func() {
		defer far.Close() // the near end then reports a failure
		_, err := io.CopyN(far, far, echoes)
		for block := make([]byte, 1<<20); err == nil; {
			_, err = far.Write(block)
		}
	}()
	var times []float64
	for range echoes {
		begin := time.Now()
		_, writeErr := near.Write([]byte{0})
		_, readErr := near.Read([]byte{0})
		check(t, errors.Join(writeErr, readErr))
		times = append(times, 1000*time.Since(begin).Seconds())
	}
	begin := time.Now()
	_, err = io.CopyN(io.Discard, near, bulkBytes)
	check(t, err)
	return speed.Median(times), bulkBytes / time.Since(begin).Seconds()
}
