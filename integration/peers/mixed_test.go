package peers

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/bench"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/wire"
)

// This file measures a live stream of 1,000 messages a second beside other work.

var (
	oneReplay    = replays{caps: caps{readBytes: diskReadBytes}, readers: 1, streamBytes: 2e9, span: defaultSpan}
	eightReplays = replays{
		caps: caps{readBytes: diskReadBytes, memoryBytes: 1 << 30}, readers: 8, streamBytes: 4e9, span: 50 * time.Second, sharedSpan: 10 * time.Second,
	}
)

var (
	aloneP50     = metric{"confirm p50 alone", " ms"}
	againstAlone = metric{"confirm p50 against alone", " ×"}
	replayed     = metric{"all replays", " MB/s"}
	sharedP50    = metric{"confirm p50 on a replay's connection", " ms"}
	sharedP99    = metric{"confirm p99 on a replay's connection", " ms"}
	plainP50     = metric{"p50 of append + fdatasync beside it", " ms"}
	plainP99     = metric{"p99 of append + fdatasync beside it", " ms"}
	againstPlain = metric{"confirm p50 against append + fdatasync", " ×"}
)

const (
	liveRate = 1000
	// diskReadBytes is what a usual cloud volume reads each second.
	diskReadBytes = 125e6
	// headStart lets the replays fill the disk's queue. It also stands for the time in which a kernel
	// would evict the live stream's pages.
	headStart = vfs.WrittenFor
)

// wear sends small writes until both files of Millrace's shared log have their full size. A file that
// still grows is in the page cache, which would flatter Millrace.
var wear = bench.Load{Producers: 1, Streams: 1, Size: 1024, Frame: 28, Window: 28, Messages: 70_000}

// publishLive sends single messages at liveRate, and returns the times from when each was due to its confirm.
func (r *round) publishLive(conn *client.Conn, stream string, span time.Duration) (bench.Result, error) {
	l := paced(single, liveRate, span)
	due := make([]atomic.Int64, l.Messages)
	confirms := newArrivals(len(due))
	var refused atomic.Uint64
	p, err := conn.DeclarePublisher(r.ctx, client.PublisherConfig{
		Stream: stream,
		Confirmed: func(ids []uint64) {
			for _, id := range ids { // a publisher counts from 1
				confirms.add(due[id-1].Load())
			}
		},
		Refused: func(all []wire.PublishingError) { refused.Add(uint64(len(all))) },
	})
	if err != nil {
		return bench.Result{}, err
	}
	err = pace(r.ctx, l, func(i int, body []byte) error {
		due[i].Store(dueTime(body))
		_, err := p.Publish(body)
		return errors.Join(err, p.Flush())
	})
	err = errors.Join(err, p.Drain(r.ctx))
	result := bench.Result{Messages: l.Messages, Refused: refused.Load()}
	if err == nil && result.Refused == 0 {
		result.Confirm, err = confirms.await(r.ctx)
	}
	return result, err
}

// besideFullSpeed measures the live stream, and then plain appends, while another stream takes all it can.
func besideFullSpeed(r *round) {
	live, conn := r.newRunner(1, nil).Streams[0], r.dial(r.addrs[0])
	busy, span := r.newRunner(1, nil), r.span/4 // the busy stream grows through all three phases
	ctx, stop := context.WithCancel(r.ctx)
	ended := make(chan error, 1)
	go func() {
		_, err := busy.Produce(ctx, lasting(small, time.Hour))
		ended <- err
	}()
	defer func() {
		stop()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			r.t.Errorf("the publisher at full speed has ended by itself: %v", err)
		}
	}()
	r.complete(r.publishLive(conn, live, span/4))
	r.measure(func() (bench.Result, error) { return r.publishLive(conn, live, span) })
	plain := r.complete(diskDriver{}.endToEnd(r, paced(single, liveRate, span))()).Confirm
	r.measurements[plainP50] = plain.P50
	r.measurements[plainP99] = plain.P99
	r.measurements[againstPlain] = r.measurements[confirmP50] / plain.P50
}

// replays is a load in which consumers read a stream from the disk. Each has its own connection, and
// its own part of the stream. The sizes and times suit rounds of the default length.
type replays struct {
	caps        caps
	readers     int
	streamBytes float64
	// The live publisher has its own connection for span, and then that of a replay for sharedSpan.
	span, sharedSpan time.Duration
}

func (p replays) load() load { return load{whole: p.measure, needs: p.caps.possible} }

// measure takes one broker after the other, because all rounds of a broker read the same stream.
// The plain appends of the subject disk run beside Millrace's replay, under the same caps.
func (p replays) measure(t *testing.T, run *run, into *result) {
	for _, s := range into.subjects() {
		if s == disk {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			var r *round
			groups := p.caps.groups(t)
			groups.around(t, func() { r = run.newRound(t, s) })
			defer r.limitTime(time.Duration(*rounds) * scaled(p.span+p.sharedSpan+time.Minute))()

			live, old, fill := r.newRunner(1, nil).Streams[0], r.newRunner(1, nil), large
			fill.Messages = uint64(p.streamBytes*scaled(time.Second).Seconds()) / uint64(fill.Size)
			r.complete(old.Produce(r.ctx, fill))
			r.complete(r.newRunner(1, nil).Produce(r.ctx, wear))
			for range *rounds {
				r.measurements = measurements{}
				flushDisk(t)
				r.measurements[aloneP50] = r.complete(r.publishLive(r.dial(r.addrs[0]), live, r.span/2)).Confirm.P50
				var together bench.Latency
				if slices.Contains(into.subjects(), disk) {
					var plain bench.Latency
					p.during(r, old.Streams[0], fill.Messages, func(*client.Conn, *atomic.Int64) {
						groups.around(t, func() { together, plain = p.besidePlain(r, live) })
					})
					t.Logf("p99 of plain appends %.3g ms", plain.P99)
					into.rounds[disk] = append(into.rounds[disk], measurements{confirmP99: plain.P99})
				}
				p.during(r, old.Streams[0], fill.Messages, func(conn *client.Conn, received *atomic.Int64) { p.round(r, live, conn, received) })
				r.measurements[confirmP99] = cmp.Or(together.P99, r.measurements[confirmP99])
				t.Log(r.measurements)
				into.rounds[s] = append(into.rounds[s], r.measurements)
			}
		})
	}
}

// during runs work while the replays read from the disk. It passes the connection of the last one, and
// a counter of the bytes that all have received.
func (p replays) during(r *round, old string, messages uint64, work func(*client.Conn, *atomic.Int64)) {
	evict(r.t, r.dataDir)
	var received atomic.Int64
	var conn *client.Conn
	for i := range uint64(p.readers) {
		conn = r.dial(r.addrs[0])
		defer conn.Abort()
		// The last one starts at the stream's beginning, so it has enough to read until the end.
		_, err := conn.Subscribe(r.ctx, client.ConsumerConfig{
			Stream: old, Offset: wire.FromOffset(messages * (uint64(p.readers) - 1 - i) / uint64(p.readers)),
			DeliverRaw: func(chunk []byte) { received.Add(int64(len(chunk))) },
		})
		check(r.t, err)
	}
	time.Sleep(scaled(headStart))
	work(conn, &received)
}

// besidePlain runs the live stream and plain appends in the same seconds. The tail comes from syncs that
// queue behind slow reads. A virtual disk's host caches what was read, so whoever came second would win.
func (p replays) besidePlain(r *round, live string) (broker, plain bench.Latency) {
	appends := diskDriver{}.endToEnd(r, paced(single, liveRate, scaled(p.span)))
	var appended bench.Result
	var err error
	var running sync.WaitGroup
	running.Go(func() { appended, err = appends() })
	broker = r.complete(r.publishLive(r.dial(r.addrs[0]), live, scaled(p.span))).Confirm
	running.Wait()
	return broker, r.complete(appended, err).Confirm
}

func (p replays) round(r *round, live string, conn *client.Conn, received *atomic.Int64) {
	own, begin, before := r.dial(r.addrs[0]), time.Now(), received.Load()
	beside := r.complete(r.publishLive(own, live, scaled(p.span))).Confirm
	r.measurements[replayed] = float64(received.Load()-before) / 1e6 / time.Since(begin).Seconds()
	r.measurements[confirmP50] = beside.P50
	r.measurements[confirmP99] = beside.P99
	r.measurements[againstAlone] = beside.P50 / r.measurements[aloneP50]
	if p.sharedSpan > 0 {
		shared := r.complete(r.publishLive(conn, live, scaled(p.sharedSpan))).Confirm
		r.measurements[sharedP50] = shared.P50
		r.measurements[sharedP99] = shared.P99
	}
}

// evict takes a folder's files out of the page cache. It leaves the cache of other programs alone.
func evict(t *testing.T, dir string) {
	flushDisk(t)
	check(t, filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		var file *os.File
		if err == nil && e.Type().IsRegular() {
			file, err = os.Open(name)
		}
		if file != nil {
			return errors.Join(unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED), file.Close())
		}
		if errors.Is(err, fs.ErrNotExist) { // the broker runs
			return nil
		}
		return err
	}))
}
