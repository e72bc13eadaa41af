//go:build linux

package faults

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/offline"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/wire"
)

const (
	// streamsEach is the number of streams for one connection.
	streamsEach = 250
	// sharedLogBytes is the largest size of a node's shared log.
	sharedLogBytes = 64 << 20
)

// A node loses power while its shared log is full of records for POWER_LOSS streams.
func TestPowerLoss_fullSharedLog(t *testing.T) {
	streams, _ := strconv.Atoi(os.Getenv("POWER_LOSS"))
	if streams == 0 {
		t.Skip("make long STEP=power-loss runs this test")
	}
	loss := fillAndLosePower(t, streams, harness.StartIn)
	n, d, confirmed := loss.node, loss.disk, loss.confirmed
	n.Restart()
	ready, resident, heap := n.Ready, n.Resident(), n.Heap()
	// The start has emptied the shared log, so its replay must be durable by now.
	n.Kill()
	harness.Must(t, d.control(shutdown))
	harness.Must(t, d.remount())
	n.Restart()
	var messages atomic.Uint64
	inGroups(t, n, streams, func(conn *client.Conn, first, next int) (err error) {
		for i := first; i < next && err == nil; i++ {
			err = readUpTo(t.Context(), conn, i, confirmed[i].Load())
			messages.Add(confirmed[i].Load())
		}
		return err
	})
	n.Stop()
	harness.Must(t, d.remount())
	n.Restart()
	t.Logf("FIGURE power loss: %.1f MiB in the shared log, %d of %d streams needed it, all %d confirmed messages are there; ready after %.1f s",
		loss.logBytes/(1<<20), loss.needLog, streams, messages.Load(), ready.Seconds())
	// Resident memory differs by more than the log's size from start to start, with the collector's timing.
	t.Logf("FIGURE power loss: %.0f MB resident and %.0f MB of live heap; after a stop %.0f MB and %.0f MB, and ready after %.1f s",
		rig.MB(resident), rig.MB(heap), rig.MB(n.Resident()), rig.MB(n.Heap()), n.Ready.Seconds())
	if heap > n.Heap()+sharedLogBytes/4 {
		t.Error("the node's memory must not grow with the log")
	}
}

// TestStartAfterPowerLoss is a benchmark, so a slow start does not fail it.
func TestStartAfterPowerLoss(t *testing.T) {
	rounds, _ := strconv.Atoi(os.Getenv("POWER_LOSS_ROUNDS"))
	if rounds == 0 {
		t.Skip("make bench OF=powerloss runs this test")
	}
	measure := func(name string, start startFunc) {
		t.Run(name, func(t *testing.T) {
			n := fillAndLosePower(t, 10_000, start).node
			n.Restart()
			t.Logf("FIGURE %s with 10,000 streams is ready %.1f s after a power loss, with %.1f s of CPU", name, n.Ready.Seconds(), n.CPU().Seconds())
		})
	}
	for range rounds {
		measure("this build", harness.StartIn)
		measure(harness.LastRelease.Name, harness.LastRelease.StartIn)
	}
}

type startFunc func(t testing.TB, dir string, args ...string) *harness.Node

type powerLoss struct {
	node      *harness.Node
	disk      *disk
	confirmed []atomic.Uint64 // the last id of each stream
	logBytes  float64
	needLog   int // streams whose own files lack confirmed bytes
}

// fillAndLosePower fills a new node's shared log, and leaves the node and its disk as a power loss does.
func fillAndLosePower(t *testing.T, streams int, start startFunc) powerLoss {
	d := &disk{dir: t.TempDir(), image: filepath.Join(t.TempDir(), "image")}
	if err := d.create(16 << 30); err != nil {
		t.Fatalf("this test needs root and a loop device: %v", err)
	}
	t.Cleanup(func() { harness.Must(t, run("umount", "-l", d.dir)) })
	n := start(t, filepath.Join(d.dir, "data"))
	confirmed := make([]atomic.Uint64, streams)
	inGroups(t, n, streams, func(conn *client.Conn, first, next int) (err error) {
		for i := first; i < next && err == nil; i++ {
			err = conn.Create(t.Context(), strconv.Itoa(i), nil)
		}
		return err
	})
	var publishing sync.WaitGroup
	publishing.Go(func() {
		inGroups(t, n, streams, func(conn *client.Conn, first, next int) error {
			publishInTurn(t.Context(), conn, first, confirmed[first:next])
			return nil
		})
	})
	var held float64
	rig.Retry(t, 3*time.Minute, func() (err error) {
		if held, err = n.Metric("/metrics", "millrace_shared_log_bytes"); err == nil && held < 0.99*sharedLogBytes {
			err = fmt.Errorf("the shared log holds only %.0f bytes", held)
		}
		return err
	})
	n.Kill()
	harness.Must(t, d.control(shutdown))
	publishing.Wait()
	harness.Must(t, d.remount())
	lost, err := offline.Unreplayed(vfs.OS{}, n.DataDir)
	if err != nil || len(lost) == 0 {
		t.Fatalf("the power loss has taken nothing from the segments: %v", err)
	}
	harness.Must(t, d.remount()) // the start must not find the files in the page cache
	return powerLoss{node: n, disk: d, confirmed: confirmed, logBytes: held, needLog: len(lost)}
}

// inGroups calls work at the same time for all groups of streams, each with its own connection.
func inGroups(t *testing.T, n *harness.Node, streams int, work func(conn *client.Conn, first, next int) error) {
	var groups sync.WaitGroup
	for first := 0; first < streams; first += streamsEach {
		groups.Go(func() {
			conn, err := client.Dial(t.Context(), client.Config{Addr: n.Stream, Timeout: time.Minute})
			if err == nil {
				defer conn.Abort()
				err = work(conn, first, min(first+streamsEach, streams))
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	groups.Wait()
}

// publishInTurn sends one message after the other to each stream, until the connection breaks.
func publishInTurn(ctx context.Context, conn *client.Conn, first int, confirmed []atomic.Uint64) {
	var publishers []*client.Publisher
	for i := range confirmed {
		p, err := conn.DeclarePublisher(ctx, client.PublisherConfig{
			Stream: strconv.Itoa(first + i), Confirmed: func(ids []uint64) { confirmed[i].Store(ids[len(ids)-1]) },
		})
		if err != nil {
			return
		}
		publishers = append(publishers, p)
	}
	for id := uint64(1); ; id++ {
		for i, p := range publishers {
			if cmp.Or(p.Drain(ctx), p.Send(id, harness.AppendMessage(nil, uint32(first+i), id, 1000)), p.Flush()) != nil {
				return
			}
		}
	}
}

// readUpTo checks that a stream begins with the messages 1 to last.
func readUpTo(ctx context.Context, conn *client.Conn, stream int, last uint64) error {
	if last == 0 {
		return nil
	}
	next, ended := uint64(1), make(chan error, 1)
	consumer, err := conn.Subscribe(ctx, client.ConsumerConfig{
		Stream: strconv.Itoa(stream), Offset: wire.OffsetSpec{Type: wire.OffsetFirst},
		Deliver: func(d *client.Delivery) {
			for r, err := range d.Records() {
				producer, id, forged := harness.ParseMessage(r.Message)
				if err = cmp.Or(err, forged); err == nil && (int(producer) != stream || id != next) {
					err = fmt.Errorf("stream %d has message %d of %d in place of %d", stream, id, producer, next)
				}
				next++
				if err != nil || id == last {
					select {
					case ended <- err:
					default:
					}
				}
			}
		},
	})
	if err != nil {
		return err
	}
	select {
	case err = <-ended:
	case <-time.After(30 * time.Second):
		err = fmt.Errorf("stream %d lacks some of its %d confirmed messages", stream, last)
	}
	return cmp.Or(err, consumer.Close(ctx))
}
