//go:build cases

package kafka

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/internal/wait"
)

const memoryLimit = 256 << 20

// underPressure runs a load on a node with little memory, beside a well-behaved client that must see no error.
// Afterwards the node must hold nothing.
func underPressure(t *testing.T, load func(*testing.T, *harness.Node)) {
	n, c := start(t, fmt.Sprint("--memory-limit=", memoryLimit))
	c.create("steady", 1)
	c.create("orders", 1)
	harness.Must(t, c.Close())
	done := make(chan struct{})
	together(t, 2, func(t *testing.T, i int) {
		if i == 0 {
			defer close(done)
			load(t, n)
		} else {
			keepSteady(t, n, done)
		}
	})
	same(t, "a memory alarm", strings.Contains(n.Log(), "memory alarm"), false) // it also counts pages that are not resident yet
	for _, gauge := range []string{"connections", "connections_held_bytes", "publishers", "subscriptions"} {
		awaitMetric(t, n, gauge, 0)
	}
}

// dialCrowd connects one of a load's many clients. Their requests take turns, so the last one waits for all others.
func dialCrowd(t *testing.T, n *harness.Node) *conn {
	c := dial(t, n)
	c.patience = 4 * hangs
	return c
}

func keepSteady(t *testing.T, n *harness.Node, done <-chan struct{}) {
	c := dial(t, n)
	var resident int64
	var slowest time.Duration
	for ticks, running := time.Tick(10*time.Millisecond), true; running; {
		began := time.Now()
		offset := produced(c.want(0, produce("steady", compressed(t, "snappy", batch("a")))))[0].BaseOffset
		c.wantLog("steady", offset, fmt.Sprint(offset, ":a"))
		slowest = max(slowest, time.Since(began))
		resident = max(resident, n.Resident())
		select {
		case <-ticks:
		case <-done:
			running = false
		}
	}
	t.Logf("the node had up to %.0f MB, and a record took up to %v", rig.MB(resident), slowest)
	const program = 32 << 20 // its code is resident too
	if resident > memoryLimit+program || slowest > quick {
		t.Error("that is too much")
	}
}

func compressed(t *testing.T, codec string, b kmsg.RecordBatch) kmsg.RecordBatch {
	compressor, err := kgo.DefaultCompressor(codecs[codec])
	harness.Must(t, err)
	records, kind := compressor.Compress(new(bytes.Buffer), b.Records)
	b.Records = records
	b.Attributes = int16(kind)
	return b
}

func TestMemory_withManyBadRequests(t *testing.T) {
	underPressure(t, func(t *testing.T, n *harness.Node) {
		huge := batch(filler(32, 1<<20)...)
		tooLarge := [][]byte{new(conn).frame(produce("orders", batch(filler(1, 9<<20)...)))}
		for _, codec := range []string{"gzip", "snappy", "lz4", "zstd"} {
			q := produce("orders", compressed(t, codec, huge))
			began := time.Now()
			dial(t, n).want(10, q)
			same(t, "the refusal is quick", time.Since(began) < quick, true)
			tooLarge = append(tooLarge, new(conn).frame(q))
		}
		half := new(conn).frame(produce("orders", batch(filler(1, 7<<20)...)))[:3<<20]
		together(t, scaletest.Pick(40, 200), func(t *testing.T, i int) {
			c := dialCrowd(t, n)
			c.write(tooLarge[i%len(tooLarge)])
			same(t, "the code", codeOf(c.receive(produce("orders"))), 10)
			if i%2 == 0 {
				c.write(c.claiming(math.MaxInt32, produce("orders")))
			} else {
				c.write(half)
				harness.Must(t, c.Conn.(*net.TCPConn).CloseWrite())
			}
			c.wantClosedWithin(c.patience)
		})
		dial(t, n).wantLog("orders", 0, "")
	})
}

// These batches are so small that only the reservation for unpacking makes them take turns.
func TestMemory_withManyHighlyCompressedBatches(t *testing.T) {
	underPressure(t, func(t *testing.T, n *harness.Node) {
		q := produce("orders", compressed(t, "gzip", batch(filler(9, 1<<20)...)))
		var all []*conn
		for range scaletest.Pick(70, 300) {
			all = append(all, dialCrowd(t, n))
		}
		for _, c := range all {
			c.send(q, q)
		}
		for _, c := range slices.Concat(all, all) {
			same(t, "the code", codeOf(c.receive(q)), 10)
		}
	})
}

// Each of these requests takes about 40 times its size when it is decoded, so they must take turns.
func TestMemory_withManyDenseRequests(t *testing.T) {
	underPressure(t, func(t *testing.T, n *harness.Node) {
		names := metadata(make([]string, 120_000)...)
		names.Version = 9 // without ids, it is denser
		frames := [][]byte{
			new(conn).frame(names),
			new(conn).frame(offsetFetch("app", "missing", make([]int32, 60_000)...)),
		}
		together(t, scaletest.Pick(16, 60), func(t *testing.T, i int) {
			c := dialCrowd(t, n)
			c.write(frames[i%len(frames)])
			_, err := c.read(c.patience)
			harness.Must(t, err)
		})
	})
}

// Each of these requests takes 15 MB until it is answered, so the node may close some of their connections.
func TestMemory_withManyWideFetches(t *testing.T) {
	underPressure(t, func(t *testing.T, n *harness.Node) {
		q := fetch("")
		q.Topics = nil
		for i := range 20_000 {
			q.Topics = append(q.Topics, fetch(fmt.Sprintf("%0170d", i), 0).Topics[0])
		}
		frame := new(conn).frame(q)
		together(t, scaletest.Pick(16, 60), func(t *testing.T, _ int) {
			c := dialCrowd(t, n)
			c.write(frame)
			if _, err := c.read(c.patience); errors.Is(err, os.ErrDeadlineExceeded) {
				t.Error(err)
			}
		})
		dial(t, n).want(3, q)
	})
}

func TestMemory_withManyFetchersOfABacklog(t *testing.T)     { manyFetchers(t, 12, filler(100, 10_000)) }
func TestMemory_withManyFetchersOfLargeRecords(t *testing.T) { manyFetchers(t, 2, filler(1, 6<<20)) }

// manyFetchers asks for far more than the node's budget at once. Some fetchers never read, and the others must finish.
func manyFetchers(t *testing.T, batches int, values []string) {
	underPressure(t, func(t *testing.T, n *harness.Node) {
		c := dial(t, n)
		for range batches {
			c.store("orders", values...)
		}
		addUser(t, n, "deaf") // a user's own stalled connections would each delay it by ten seconds, as on the other ports
		permit(t, n, "/", "deaf", everything)
		for range scaletest.Pick(10, 30) {
			login(t, n, "deaf").send(slices.Repeat([]kmsg.Request{fetch("orders", 0)}, 10)...)
		}
		together(t, scaletest.Pick(30, 100), func(t *testing.T, _ int) {
			next := int64(0)
			dialCrowd(t, n).each("orders", 0, func(r *kgo.Record) {
				if r.Offset != next || string(r.Value) != values[0] {
					t.Fatalf("V10: %d bytes at offset %d, where %d is due", len(r.Value), r.Offset, next)
				}
				next++
			})
		})
	})
}

// Each of these requests has 16 KB, and its answer 16 MB.
func TestMemory_withManyFetchesOfCommitMetadata(t *testing.T) {
	scaletest.FullOnly(t)
	underPressure(t, func(t *testing.T, n *harness.Node) {
		dial(t, n).want(0, annotated("app", 0, fullMetadata))
		q := offsetFetch("app", "orders", make([]int32, 4096)...)
		together(t, 40, func(t *testing.T, _ int) {
			partitions := dialCrowd(t, n).want(0, q).(*kmsg.OffsetFetchResponse).Topics[0].Partitions
			same(t, "K4: the last partition's metadata", *partitions[4095].Metadata, fullMetadata)
		})
	})
}

// The groups rebalance until the node has written snapshots of all their bytes. It then starts from one.
func TestMemory_withTheMostAssignments(t *testing.T) {
	scaletest.FullOnly(t)
	const groups, assignmentBytes = 32, 2<<20 - 1<<10
	n, c := start(t, fmt.Sprint("--memory-limit=", memoryLimit))
	var workers []*ledMember
	for i := range groups {
		w := c.worker()
		w.group = fmt.Sprint("group-", i)
		w.sessionMS = 600_000
		workers = append(workers, w)
	}
	assign := func(w *ledMember) {
		q := w.syncRequest()
		q.GroupAssignment[0].MemberAssignment = make([]byte, assignmentBytes)
		same(t, "the assignment", len(w.want(0, q).(*kmsg.SyncGroupResponse).MemberAssignment), assignmentBytes)
	}
	wantWithinLimit(t, n, "during rebalances", func() {
		for _, w := range slices.Repeat(workers, 3) {
			w.join()
			assign(w)
		}
	})
	n.Kill()
	ready, err := n.Launch()
	harness.Must(t, err)
	wantWithinLimit(t, n, "during a start", func() {
		harness.Must(t, ready())
		workers[0].conn = dial(t, n)
		assign(workers[0])
	})
}

// wantWithinLimit leaves out the pages of files, because the metadata's log is mapped, and the kernel can take those back.
func wantWithinLimit(t *testing.T, n *harness.Node, when string, work func()) {
	pid := n.PID()
	working, done := context.WithCancel(t.Context())
	defer done()
	peak := make(chan int64, 1)
	go func() {
		var most int64
		for wait.Sleep(working, 10*time.Millisecond) {
			bytes, _ := statusBytes(pid, "RssAnon:") // a node that has ended fails the work
			most = max(most, bytes)
		}
		peak <- most
	}()
	work()
	done()
	most := <-peak
	t.Logf("FIGURE with 64 MiB of assignments, the node had up to %d MiB %s; limit %d MiB", most>>20, when, memoryLimit>>20)
	const overshoot = memoryLimit / 16 // garbage fills the memory up to the limit, which Go keeps only roughly
	if most > memoryLimit+overshoot || strings.Contains(n.Log(), "memory alarm") {
		t.Error("that is too much")
	}
}
