//go:build cases

package streams

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// A consumer that retention overtakes continues at the first remaining message. The
// consumer sees the jump in the offsets, and the node counts and logs it.
func TestOvertaken_slowConsumer(t *testing.T) {
	t.Parallel()
	const limit = 5_000_000 // no unit reaches half of it, even with a last chunk of 1 MB
	r := newRetained(t)
	r.Create("s", "max-length-bytes", fmt.Sprint(limit), "stream-max-segment-size-bytes", fmt.Sprint(1_000_000))
	r.Publish("s", 10)
	r.Publish("s", 2_000)
	reader := rig.Dial(t, r.Node)
	defer reader.Abort()
	chunks := make(chan [2]int, 1000) // first offset of each, and the next
	consumer, err := reader.Subscribe(r.Context(), client.ConsumerConfig{
		Stream: "s", Offset: rig.FromFirst, Credit: 1, ManualCredit: true,
		Deliver: func(d *client.Delivery) {
			first, next := -1, -1
			for record := range d.Records() {
				if first < 0 {
					first = int(record.Offset)
				}
				next = int(record.Offset) + 1
				if !strings.HasPrefix(string(record.Message), fmt.Sprintf("%d ", record.Offset)) {
					t.Errorf("V2: the record at offset %d says %.20q", record.Offset, record.Message)
				}
			}
			chunks <- [2]int{first, next}
		},
	})
	harness.Must(t, err)
	receive := func() [2]int {
		t.Helper()
		select {
		case c := <-chunks:
			return c
		case <-r.Context().Done():
			t.Fatal("V10: no chunk comes")
		}
		panic("unreachable")
	}
	begin := receive()
	if begin[0] != 0 {
		t.Fatalf("V10: the first chunk begins at %d", begin[0])
	}
	r.Publish("s", 75_000) // more than is kept in memory
	first := settled(r, "s", limit)
	due := begin[1]
	jumps := 0
	for due < r.Next["s"] {
		consumer.Credit(1)
		c := receive()
		if c[0] != due {
			jumps++
			if jumps > 1 || due != begin[1] || c[0] != first {
				t.Fatalf("V10: jump from %d to %d, the first offset is %d", due, c[0], first)
			}
		}
		due = c[1]
	}
	if jumps != 1 {
		t.Errorf("%d jumps", jumps)
	}
	if n, err := r.Node.Metric("/metrics", "millrace_overtaken_subscriptions_total"); err != nil || n != 1 {
		t.Errorf("%v subscriptions were overtaken, %v", n, err)
	}
	if want := fmt.Sprintf("from=%d to=%d", begin[1], first); !strings.Contains(r.Node.Log(), want) {
		t.Errorf("the log does not say %q", want)
	}
}

// Readers that attach to the files that retention is removing always get a message, and the
// node logs no error.
func TestOvertaken_attachWhileFilesGo(t *testing.T) {
	t.Parallel()
	r := newRetained(t)
	r.Create("s", "max-length-bytes", "1")
	r.Units("s", 2)
	begin := time.Now()
	var work sync.WaitGroup
	var reading atomic.Int32
	for _, from := range []wire.OffsetSpec{rig.FromFirst, fromOffset(0), {Type: wire.OffsetTimestamp, Timestamp: 1}} {
		conn := rig.Dial(t, r.Node)
		defer conn.Abort()
		reading.Add(1)
		work.Go(func() {
			defer reading.Add(-1)
			last, moves := -1, -1
			for time.Since(begin) < 2*time.Second || moves < 3 {
				if time.Since(begin) > rig.UsableWithin {
					t.Errorf("the first offset has moved only %d times", moves)
					return
				}
				ctx, cancel := context.WithTimeout(t.Context(), rig.UsableWithin)
				first, err := rig.ReadNumbered(ctx, conn, "s", from, 1) // its first record ends the reading
				cancel()
				if err != nil {
					t.Error(err)
					return
				}
				if first < last {
					t.Errorf("the first offset went back from %d to %d", last, first)
					return
				}
				if first > last {
					last = first
					moves++
				}
			}
		})
	}
	for reading.Load() > 0 {
		r.Units("s", 1)
	}
	work.Wait()
	wantQuietLog(r)
}

// A consumer leaves no descriptor, goroutine or open deleted file behind, however it ends.
func TestOvertaken_readersLeaveNothing(t *testing.T) {
	t.Parallel()
	r := newRetained(t)
	r.Create("s", "max-length-bytes", fmt.Sprint(4*rig.SmallSegment))
	r.Units("s", 4)
	r.Read("s", rig.FromFirst)
	before := countOwned(r)
	const rounds = 40
	for i := range rounds {
		for way, leave := range []func(*client.Conn, *client.Consumer, string){
			func(_ *client.Conn, c *client.Consumer, _ string) { harness.Must(t, c.Close(r.Context())) },
			func(conn *client.Conn, _ *client.Consumer, _ string) { conn.Close() },
			func(conn *client.Conn, _ *client.Consumer, _ string) { conn.Abort() },
			func(_ *client.Conn, _ *client.Consumer, stream string) {
				harness.Must(t, r.Conn.Delete(r.Context(), stream))
			},
		} {
			stream := "s"
			if way == 3 {
				stream = fmt.Sprint("passing", i)
				r.Create(stream)
				r.Publish(stream, 3)
			}
			conn := rig.Dial(t, r.Node)
			got := make(chan struct{}, 1000)
			consumer, err := conn.Subscribe(r.Context(), client.ConsumerConfig{
				Stream: stream, Offset: rig.FromFirst, Credit: 1, ManualCredit: true, // it stays in the middle of the log
				Deliver: func(*client.Delivery) { got <- struct{}{} },
			})
			harness.Must(t, err)
			<-got
			leave(conn, consumer, stream)
			conn.Abort()
		}
		r.Units("s", 1) // what they were reading goes
	}
	rig.Eventually(t, "descriptors and goroutines are as before", func() bool {
		now := countOwned(r)
		return now.descriptors <= before.descriptors+2 && now.goroutines <= before.goroutines+3
	})
	rig.Eventually(t, "no file is open that is gone", func() bool { return len(openAndGone(r)) == 0 })
	// The fifth way: the reader's node stops.
	conn := rig.Dial(t, r.Node)
	defer conn.Abort()
	ended := make(chan error, 1)
	_, err := conn.Subscribe(r.Context(), client.ConsumerConfig{
		Stream: "s", Offset: rig.FromFirst, Credit: 1, ManualCredit: true,
		Deliver: func(*client.Delivery) {}, Ended: func(err error) { ended <- err },
	})
	harness.Must(t, err)
	if code := r.Node.Stop(); code != 0 {
		t.Errorf("the node ends with %d while somebody reads", code)
	}
	<-ended
}

type owned struct{ descriptors, goroutines int }

// countOwned counts what the node's process has.
func countOwned(r *rig.NumberedNode) owned {
	r.T.Helper()
	list, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", r.Node.PID()))
	harness.Must(r.T, err)
	goroutines, err := r.Node.Metric("/metrics", "go_goroutines")
	harness.Must(r.T, err)
	return owned{len(list), int(goroutines)}
}

// openAndGone lists the deleted files that the node holds open. It leaves out the disk's probe,
// which is such a file on purpose from the first idle second on.
func openAndGone(r *rig.NumberedNode) (files []string) {
	r.T.Helper()
	dir := fmt.Sprintf("/proc/%d/fd", r.Node.PID())
	list, err := os.ReadDir(dir)
	harness.Must(r.T, err)
	for _, entry := range list {
		if name, err := os.Readlink(filepath.Join(dir, entry.Name())); err == nil && strings.HasSuffix(name, " (deleted)") && filepath.Base(name) != "PROBE (deleted)" {
			files = append(files, name)
		}
	}
	return files
}
