package goclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
	"github.com/millrace/millrace/wire"
)

const messageBytes = 1000

// keepInMemory puts the files of new streams into /dev/shm, because a real source has its own disk.
// On the mirror's disk, reading a large history would take half of the speed that diskTime measures.
func (s *source) keepInMemory(mb int) {
	var shm syscall.Statfs_t
	if err := syscall.Statfs("/dev/shm", &shm); err != nil || shm.Bavail*uint64(shm.Bsize) < uint64(mb)*1.1e6 {
		s.t.Fatalf("/dev/shm has no space for %d MB; set MIRROR_MB to smaller sizes", mb)
	}
	dir, streams := must(os.MkdirTemp("/dev/shm", "millrace-test-")), filepath.Join(s.dir, "rabbit@localhost", "stream")
	s.t.Cleanup(func() { os.RemoveAll(dir) })
	must(0, errors.Join(os.RemoveAll(streams), os.Symlink(dir, streams)))
}

// flood publishes at RabbitMQ's full speed while more allows it, and returns the number of messages.
func (s *source) flood(name string, more func(sent uint64) bool) (sent uint64) {
	p := must(s.connect().DeclarePublisher(s.t.Context(), client.PublisherConfig{Stream: name}))
	for message := make([]byte, messageBytes); more(sent); sent++ {
		must(p.Publish(message))
	}
	must(0, p.Drain(s.t.Context()))
	return sent
}

// consumeAll returns how long a plain consumer takes.
func (s *source) consumeAll(name string, messages uint64) time.Duration {
	began, conn := time.Now(), s.connect()
	defer conn.Close()
	ctx, done := context.WithTimeout(s.t.Context(), time.Hour)
	var read atomic.Uint64
	must(conn.Subscribe(ctx, client.ConsumerConfig{Stream: name, Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Credit: 100, Deliver: func(d *client.Delivery) {
		if read.Add(uint64(d.Header.Records)) >= messages {
			done()
		}
	}}))
	<-ctx.Done()
	done()
	return time.Since(began)
}

// diskTime returns how long the disk takes to write and sync that many megabytes.
func diskTime(t *testing.T, mb int) time.Duration {
	file := must(os.Create(filepath.Join(t.TempDir(), "probe")))
	defer os.Remove(file.Name())
	defer file.Close()
	began, block := time.Now(), make([]byte, 1e6)
	for range mb {
		must(file.Write(block))
	}
	must(0, file.Sync())
	return time.Since(began)
}

func peakResident(n *harness.Node) (mb int) {
	_, rest, _ := strings.Cut(string(must(os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID())))), "VmHWM:")
	return must(strconv.Atoi(strings.Fields(rest)[0])) / 1000
}

func TestMirrorSpeed_history(t *testing.T) {
	if os.Getenv("MIRROR_MB") == "" {
		t.Skip("set MIRROR_MB=1000,10000")
	}
	peer, firstPeak := startSource(t), 0
	must(harness.Binary()) // the compiler would be slow with the setting below
	// A mirror makes so little garbage that 10 GB can pass without a collection. The peak would then
	// include that garbage, and grow with the size although the live heap does not.
	t.Setenv("GOGC", "10")
	for size := range strings.SplitSeq(os.Getenv("MIRROR_MB"), ",") {
		t.Run(size, func(t *testing.T) {
			mb, name := must(strconv.Atoi(size)), "history-"+size
			peer.keepInMemory(mb)
			peer.create(name)
			messages := peer.flood(name, func(sent uint64) bool { return sent < uint64(mb)*1e6/messageBytes })
			syscall.Sync() // RabbitMQ's unwritten pages must not slow the others
			consumer, disk := peer.consumeAll(name, messages), diskTime(t, mb)
			site := rig.Site{T: t, Node: harness.Start(t)}
			began := time.Now()
			site.Run("mirror create old --stream "+name, peer.plain...)
			// Each size gets about as many requests, because they cost the node time and memory.
			tick := time.Tick(time.Duration(mb) * 20 * time.Microsecond)
			for next := uint64(0); next < messages; {
				<-tick
				next = site.Await(name, "", next+1).Next
			}
			speed := float64(mb) / time.Since(began).Seconds()
			bound, peak := float64(mb)/max(consumer, disk).Seconds(), peakResident(site.Node)
			t.Logf("FIGURE mirror of %d MB: %.0f MB/s with %v of CPU and at most %d MB of memory; a consumer reads %.0f MB/s, and the disk writes %.0f MB/s",
				mb, speed, site.CPU(), peak, float64(mb)/consumer.Seconds(), float64(mb)/disk.Seconds())
			firstPeak = cmp.Or(firstPeak, peak)
			if speed < bound/2 || peak > firstPeak*5/4 {
				t.Errorf("want %.0f MB/s, and the %d MB of memory of the first size", bound/2, firstPeak)
			}
			site.Stop()
			must(0, peer.connect().Delete(t.Context(), name))
		})
	}
}

func TestMirrorSpeed_keepsUpWithAPublisher(t *testing.T) {
	if os.Getenv("MIRROR_MB") == "" {
		t.Skip("set MIRROR_MB=1000")
	}
	peer, site := startSource(t), rig.Site{T: t, Node: harness.Start(t)}
	first, _, _ := strings.Cut(os.Getenv("MIRROR_MB"), ",")
	mb := uint64(must(strconv.Atoi(first)))
	peer.create("live")
	site.Run("mirror create old", peer.plain...)
	began := time.Now()
	messages := peer.flood("live", func(sent uint64) bool { return sent < mb*1e6/messageBytes })
	took := time.Since(began)
	site.Await("live", "", messages)
	late := time.Since(began) - took
	t.Logf("FIGURE mirror of a publisher at %.0f MB/s: it has the last message %v after RabbitMQ", float64(mb)/took.Seconds(), late.Round(time.Millisecond))
	if late > time.Second+took/10 {
		t.Error("the mirror falls behind")
	}
}

func TestMirrorSpeed_manyStreams(t *testing.T) {
	streams, _ := strconv.Atoi(os.Getenv("MIRROR_STREAMS"))
	if streams == 0 {
		t.Skip("set MIRROR_STREAMS=1000")
	}
	peer, site := startSource(t), rig.Site{T: t, Node: harness.Start(t)}
	conn := peer.connect()
	for i := range streams {
		name := fmt.Sprint("s", i)
		must(0, conn.Create(t.Context(), name, nil))
		p := must(conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: name}))
		must(p.Publish(body(i)))
		must(0, errors.Join(p.Drain(t.Context()), p.Close(t.Context())))
	}
	began := time.Now()
	site.Run("mirror create old", peer.plain...)
	site.Expect(0, fmt.Sprintf("%d of %d caught up", streams, streams), "mirror status old --wait")
	level := time.Since(began)
	site.Await(fmt.Sprint("s", streams-1), mirror.CaughtUp, 1)
	site.Expect(0, "streams promoted", "mirror promote old")
	t.Logf("FIGURE feed of %d streams: level after %v, promoted in %v, with at most %d MB of memory",
		streams, level.Round(time.Millisecond), (time.Since(began) - level).Round(time.Millisecond), peakResident(site.Node))
}
