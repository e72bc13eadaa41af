package speed

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

var (
	bucketRounds = flag.Int("bucket", 0, "run TestBucket with so many rounds")
	bucketGB     = flag.Int("bucket-gb", 0, "let TestBucket also measure the memory for a history of this size")
)

const (
	storeLatency = 30 * time.Millisecond
	bucketMemory = 256 << 20
	// A round publishes steadyBursts, one in each steadyPause. That is 50 MB/s.
	steadyBursts = 800
	steadyPause  = 5 * time.Millisecond
)

var (
	steadyBurst = burst{frames: 1, frameMessages: 250, size: 1000}
	smallDisk   = []string{"--bucket-interval", "2s", "--bucket-local-max-bytes", "16MiB", "--retention-interval", "1s"}
)

// TestBucket prints the goals of the bucket beside what one node reaches. The store runs in this process,
// shares the node's cores, and takes 30 ms for each request. A miss does not fail the test.
func TestBucket(t *testing.T) {
	if *bucketRounds == 0 {
		t.Skip("make bench OF=bucket runs this test")
	}
	t.Run("goals", func(t *testing.T) {
		b := &bucketBench{t: t, server: objectstest.NewServer(t), plain: harness.Start(t)}
		b.server.Intercept(slowStore)
		b.saving = harness.Start(t, slices.Concat(objectstest.Flags(b.server.Config), smallDisk)...)
		b.measurePublishing()
		b.measureOneReader()
		b.measureSlowReaders()
		b.measureWaitingReader()
		b.measureLocalReading()
	})
	small := heapFor(t, 1)
	if *bucketGB > 1 {
		large := heapFor(t, *bucketGB)
		printRatio(t, fmt.Sprintf("live heap for %d GB of history, to 1 GB", *bucketGB), []float64{large / small}, "≤", 1.05, fmt.Sprintf("%.0f and %.0f MB", large/1e6, small/1e6))
	}
}

func slowStore(w http.ResponseWriter, r *http.Request, store http.Handler) {
	time.Sleep(storeLatency)
	store.ServeHTTP(w, r)
}

// bucketBench has a node with a bucket and one without. Both get the same stream "old".
type bucketBench struct {
	t             *testing.T
	server        *objectstest.Server
	saving, plain *harness.Node
	messages      int
}

func (b *bucketBench) connect(n *harness.Node, requests ...wire.Command) *stream {
	s := (&relayBench{broker: brokerOf(b.t, []*harness.Node{n})}).connect(n, "old", requests...)
	s.messages = b.messages
	return s
}

// awaitSaved waits until a node's bucket has all, and its disk little.
func awaitSaved(t *testing.T, n *harness.Node) {
	rig.Within(t, "the local limit", 5*time.Minute, func() bool {
		return rig.GetJSON[admin.Stream](t, n, "/api/v1/streams/%2F/old").Bytes.User <= 16<<20 && n.Run(t, "bucket", "status").Code == 0
	})
}

// awaitLease waits until a new stream is saved from its start, and so keeps its first leader.
func awaitLease(t *testing.T, n *harness.Node) {
	rig.Eventually(t, "the first manifest", func() bool {
		puts, _ := n.Metric("/metrics", `millrace_bucket_requests_total{kind="put"}`)
		return puts >= 2
	})
}

// chill empties the cache.
func (b *bucketBench) chill() {
	b.saving.Stop()
	b.saving.Restart()
}

func (b *bucketBench) measurePublishing() {
	awaitLease(b.t, b.saving)
	cpu := map[*harness.Node][]float64{}
	publishing := func(n *harness.Node) func() float64 {
		s := brokerOf(b.t, []*harness.Node{n}).newStream("old")
		return func() float64 {
			var times []float64
			before, began := s.cpuSeconds(), time.Now()
			for i := range steadyBursts {
				time.Sleep(time.Until(began.Add(time.Duration(i) * steadyPause)))
				times = append(times, s.send(steadyBurst, 1)...)
			}
			if n == b.saving {
				awaitSaved(b.t, n)
			}
			cpu[n] = append(cpu[n], s.cpuSeconds()-before)
			b.messages = s.messages
			return Quantile(times, 0.99) * 1e3
		}
	}
	with, without, ratios := inTurn(*bucketRounds, publishing(b.saving), publishing(b.plain))
	printRatio(b.t, "p99 of confirms at 50 MB/s, to without a bucket", ratios, "≤", 1.25, fmt.Sprintf("%.2f and %.2f ms", Median(with), Median(without)))
	x, y := Median(cpu[b.saving]), Median(cpu[b.plain])
	printRatio(b.t, "the node's CPU time for that", []float64{x / y}, "≤", 4, fmt.Sprintf("%.0f and %.0f ms for 200 MB", x*1e3, y*1e3))
}

// plainGets downloads all parts, eight at a time, and returns MB/s.
func (b *bucketBench) plainGets() float64 {
	store, parts := objectstest.Open(b.t, b.server.Config), make(chan string, 1000)
	for o, err := range store.List(b.t.Context(), "", "", 0) {
		check(b.t, err)
		if strings.Contains(o.Key, "/parts/") {
			parts <- o.Key
		}
	}
	close(parts)
	var all sync.WaitGroup
	began := time.Now()
	for range 8 {
		all.Go(func() {
			for key := range parts {
				body, err := store.Get(b.t.Context(), key, 0, objects.ToEnd)
				if err == nil {
					_, err = io.Copy(io.Discard, body)
					body.Close()
				}
				if err != nil {
					b.t.Error(err)
				}
			}
		})
	}
	all.Wait()
	return float64(store.Received.Load()) / 1e6 / time.Since(began).Seconds()
}

func (b *bucketBench) measureOneReader() {
	var cpu, localCPU, heaps []float64
	read := func(n *harness.Node, into *[]float64) (seconds float64) {
		s := b.connect(n)
		before, began := s.cpuSeconds(), time.Now()
		s.read()
		*into = append(*into, s.cpuSeconds()-before)
		return time.Since(began).Seconds()
	}
	history, plain, ratios := inTurn(*bucketRounds, func() float64 {
		b.chill()
		idle := b.saving.Heap()
		seconds := read(b.saving, &cpu)
		heaps = append(heaps, float64(b.saving.Heap()-idle))
		read(b.plain, &localCPU)
		return float64(b.messages*steadyBurst.size) / 1e6 / seconds
	}, b.plainGets)
	printRatio(b.t, "one reader of history, to parallel plain GETs", ratios, "≥", 0.5, fmt.Sprintf("%.0f and %.0f MB/s", Median(history), Median(plain)))
	printRatio(b.t, "the node's CPU time for that, to a local read", []float64{Median(cpu) / Median(localCPU)}, "≤", 4, fmt.Sprintf("%.0f and %.0f ms", Median(cpu)*1e3, Median(localCPU)*1e3))
	printRatio(b.t, "the live heap that it adds, to bucket.memory", []float64{slices.Max(heaps) / bucketMemory}, "≤", 1.25, fmt.Sprintf("%.0f MB", slices.Max(heaps)/1e6))
}

// measureSlowReaders spreads readers over the history. Each takes one chunk a second.
func (b *bucketBench) measureSlowReaders() {
	const readers, length = 200, 12 * time.Second
	b.chill()
	idle, got := b.saving.Heap(), make([]atomic.Int64, readers)
	stats := func() (fetched, delivered float64) {
		fetched, err := b.saving.Metric("/metrics", "millrace_bucket_received_bytes_total")
		check(b.t, err)
		for i := range got {
			delivered += float64(got[i].Load())
		}
		return fetched, delivered
	}
	for i := range readers {
		conn := dial(b.t, b.saving)
		defer conn.Abort()
		from := wire.FromOffset(uint64(i * (b.messages * 8 / 10) / readers))
		_, err := conn.Subscribe(b.t.Context(), client.ConsumerConfig{Stream: "old", Offset: from, Credit: 1, DeliverRaw: func(chunk []byte) {
			got[i].Add(int64(len(chunk)))
			time.Sleep(time.Second)
		}})
		check(b.t, err)
	}
	time.Sleep(length / 3)
	fetchedEarly, deliveredEarly := stats()
	time.Sleep(length - length/3)
	fetched, delivered := stats()
	slowest := delivered
	for i := range got {
		slowest = min(slowest, float64(got[i].Load()))
	}
	printRatio(b.t, "bytes fetched for 200 slow readers, less a part each, to those delivered", []float64{max(fetched-readers*saving.PartBytes, 0) / delivered}, "≤", 1.2,
		fmt.Sprintf("%.0f and %.0f MB in all; %.2f after their starts", fetched/1e6, delivered/1e6, (fetched-fetchedEarly)/(delivered-deliveredEarly)))
	printRatio(b.t, "the slowest of them, to the mean", []float64{slowest * readers / delivered}, "≥", 0.5, fmt.Sprintf("%.1f MB", slowest/1e6))
	added := float64(b.saving.Heap() - idle)
	printRatio(b.t, "the live heap that they add, to bucket.memory", []float64{added / bucketMemory}, "≤", 1.25, fmt.Sprintf("%.0f MB", added/1e6))
}

// measureWaitingReader publishes on the connection of a reader whose requests hang.
func (b *bucketBench) measureWaitingReader() {
	b.chill()
	defer b.server.Intercept(slowStore)
	b.server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Header.Get("Range") != "" {
			<-r.Context().Done()
			return
		}
		slowStore(w, r, store)
	})
	publishing := func(requests ...wire.Command) func() float64 {
		return func() float64 {
			s := b.connect(b.saving, append(requests, &wire.DeclarePublisher{Correlation: 6, Stream: "old"})...)
			defer s.conn.Close()
			var times []float64
			for range 600 {
				time.Sleep(lonePause)
				times = append(times, s.send(loneBurst, 1)...)
			}
			return Quantile(times, 0.99) * 1e3
		}
	}
	reader := &wire.Subscribe{Correlation: 7, Stream: "old", Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Credit: 10}
	with, without, ratios := inTurn(2**bucketRounds+1, publishing(reader), publishing())
	printRatio(b.t, "p99 of confirms beside a waiting reader, to without", ratios, "≤", 1.1, fmt.Sprintf("%.2f and %.2f ms", Median(with), Median(without)))
}

func (b *bucketBench) measureLocalReading() {
	b.saving.AddArgs("--bucket-local-max-bytes", "0")
	b.chill()
	reading := func(n *harness.Node) func() float64 {
		broker := brokerOf(b.t, []*harness.Node{n})
		s := broker.newStream("local")
		s.send(largeBurst, 100)
		broker.fillCache(largeBurst)
		return func() float64 { return float64(s.messages) / s.read().time }
	}
	saved, plain := reading(b.saving), reading(b.plain)
	rig.Within(b.t, "the uploads", time.Minute, func() bool { return !strings.Contains(b.saving.Run(b.t, "bucket", "status").Out, "saving") })
	with, without, ratios := inTurn(min(20**bucketRounds, 255), saved, plain)
	printRatio(b.t, "reading local messages, to without a bucket", ratios, "≥", 0.97, fmt.Sprintf("%.0f and %.0f messages/s", Median(with), Median(without)))
}

// heapFor returns the live heap of a node that has published a history into a folder, and has read it.
func heapFor(t *testing.T, gb int) (heap float64) {
	t.Run(fmt.Sprint(gb, "GB"), func(t *testing.T) {
		n := harness.Start(t, append([]string{"--bucket-url", "file://" + t.TempDir()}, smallDisk...)...)
		awaitLease(t, n)
		s := brokerOf(t, []*harness.Node{n}).newStream("old")
		for range gb {
			check(t, s.conn.SetDeadline(time.Now().Add(5*time.Minute)))
			s.fill(burst{frames: 4, frameMessages: 250, size: 1000}, 1e9)
			awaitSaved(t, n)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(gb)*time.Minute)
		defer cancel()
		check(t, rig.ReadRecords(ctx, dial(t, n), "old", rig.FromFirst, uint64(s.messages), func(client.Record) error { return nil }))
		heap = float64(n.Heap())
		t.Logf("FIGURE bucket: live heap after reading %d GB of history: %.0f MB", gb, heap/1e6)
	})
	return heap
}
