package speed

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/wire"
)

// A broker is Millrace or the reference. The same client code sends the same bytes to both.
type broker struct {
	t    *testing.T
	addr string
	pids []int
	// isMillrace means that the broker has a cache, and needs a login, a stream and a publisher.
	isMillrace bool
}

func startMillrace(t *testing.T, nodes int) *broker { return brokerOf(t, startNodes(t, nodes)) }

func startNodes(t *testing.T, count int) []*harness.Node {
	if count == 1 {
		return []*harness.Node{harness.Start(t)}
	}
	return harness.StartCluster(t, count).Nodes
}

func brokerOf(t *testing.T, all []*harness.Node) *broker {
	b := &broker{t: t, addr: all[0].Stream, isMillrace: true}
	for _, n := range all {
		b.pids = append(b.pids, n.PID())
	}
	return b
}

func startReference(t *testing.T, nodes, chunkMessages int) *broker {
	b := &broker{t: t}
	start := func(followers ...string) (addr string) {
		cmd := exec.Command(os.Args[0], append([]string{"-reference", strconv.Itoa(chunkMessages), t.TempDir()}, followers...)...)
		out, err := cmd.StdoutPipe()
		check(t, err)
		kill, err := Start(cmd)
		check(t, err)
		t.Cleanup(kill)
		_, err = fmt.Fscanln(out, &addr)
		check(t, err)
		b.pids = append(b.pids, cmd.Process.Pid)
		return addr
	}
	var followers []string
	for range nodes - 1 {
		followers = append(followers, start())
	}
	b.addr = start(followers...)
	return b
}

// cpuSeconds returns the CPU time of all nodes, and of the other processes given.
func (b *broker) cpuSeconds(others ...int) (sum float64) {
	for _, pid := range slices.Concat(b.pids, others) {
		used, err := CPUTime(pid)
		check(b.t, err)
		sum += used.Seconds()
	}
	return sum
}

// awaitIdle offers the core to the nodes until all their threads sleep.
func (b *broker) awaitIdle() {
	for begin := time.Now(); slices.ContainsFunc(b.pids, b.busy); {
		if time.Since(begin) > time.Minute {
			b.t.Fatal("a node is still busy a minute after the last confirm")
		}
		_, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) // never fails
	}
}

// busy reports whether a thread of the process is runnable or waits for the disk.
func (b *broker) busy(pid int) bool {
	dir := fmt.Sprintf("/proc/%d/task/", pid)
	threads, err := os.ReadDir(dir)
	check(b.t, err)
	return slices.ContainsFunc(threads, func(thread os.DirEntry) bool {
		stat, _ := os.ReadFile(dir + thread.Name() + "/stat") // the thread may have ended
		return bytes.Contains(stat, []byte(") R ")) || bytes.Contains(stat, []byte(") D "))
	})
}

// A stream has a connection of its own.
type stream struct {
	*broker
	name     string
	conn     net.Conn
	frames   *frameReader
	messages int // published so far
	reads    uint8
}

func (b *broker) newStream(name string) *stream {
	conn, err := net.Dial("tcp", b.addr)
	check(b.t, err)
	b.t.Cleanup(func() { conn.Close() })
	check(b.t, conn.SetDeadline(time.Now().Add(2*time.Minute)))
	if b.isMillrace {
		raw := client.NewRaw(conn)
		_, err := raw.Handshake(client.Config{Addr: b.addr, DeliverV1: true, Heartbeat: -1})
		check(b.t, err)
		creator, err := client.Dial(b.t.Context(), client.Config{Addr: b.addr})
		check(b.t, err)
		defer creator.Close()
		check(b.t, creator.Create(b.t.Context(), name, map[string]string{"queue-leader-locator": "client-local"}))
		_, err = raw.Request(&wire.DeclarePublisher{Correlation: 6, Stream: name})
		check(b.t, err)
	}
	return &stream{broker: b, name: name, conn: conn, frames: newFrameReader(conn)}
}

// A burst is what a publisher sends before it waits for all confirms.
type burst struct{ frames, frameMessages, size int }

func (b burst) messages() int { return b.frames * b.frameMessages }

func (b burst) bytes() int { return b.messages() * b.size }

func (b burst) encode() (all []byte) {
	for f := range b.frames {
		frame := be.AppendUint32([]byte{0, 0, 0, 0, 0, 0, 0, 1, 0}, uint32(b.frameMessages)) // version 1, publisher 0
		for m := range b.frameMessages {
			frame = be.AppendUint64(frame, uint64(f*b.frameMessages+m+1))
			frame = be.AppendUint32(frame, uint32(b.size))
			frame = append(frame, bytes.Repeat([]byte{byte(m)}, b.size)...)
		}
		all = append(all, seal(frame, keyPublish)...)
	}
	return all
}

// A cost is what a round took, in seconds.
type cost struct{ cpu, time float64 }

// publish sends bursts. Its time is that of a quick burst, which no other process has interrupted.
func (s *stream) publish(b burst, count int) cost {
	request, before := b.encode(), s.cpuSeconds()
	var times []float64
	for range count {
		times = append(times, s.exchange(request, keyConfirm, countAt, b.messages()))
		s.messages += b.messages()
		s.awaitIdle() // the last follower's work must not delay the next burst
	}
	return cost{s.cpuSeconds() - before, Quantile(times, 0.25)}
}

// send publishes each burst as soon as the last one is confirmed, and returns their times.
func (s *stream) send(b burst, count int) (times []float64) {
	request := b.encode()
	for range count {
		times = append(times, s.exchange(request, keyConfirm, countAt, b.messages()))
		s.messages += b.messages()
	}
	return times
}

// fill publishes about so many bytes.
func (s *stream) fill(b burst, length int) { s.send(b, length/b.bytes()) }

// fillCache publishes as much to another stream as Millrace's cache of new chunks can hold.
func (b *broker) fillCache(with burst) {
	if b.isMillrace {
		b.newStream("filler").fill(with, 64<<20)
	}
}

// read reads the whole stream with a new subscription. Its CPU time includes the reader's, because
// the kernel charges the sending of queued bytes to either side. Before the first delivery, only CPU time
// counts as time: Millrace holds that one back on purpose, but a broker may also fill the socket before the reader runs.
func (s *stream) read() cost {
	s.reads++
	request := wire.Append(nil, &wire.Subscribe{
		Correlation: 7, SubscriptionID: s.reads, Stream: s.name, Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Credit: 10_000,
	})
	before := s.cpuSeconds(os.Getpid())
	_, err := s.conn.Write(request)
	check(s.t, err)
	first := s.receive(keyDeliver, recordsAt, 1)
	headStart := s.cpuSeconds(os.Getpid()) - before
	begin := time.Now()
	s.receive(keyDeliver, recordsAt, s.messages-first)
	took := headStart + time.Since(begin).Seconds()
	return cost{s.cpuSeconds(os.Getpid()) - before, took}
}

// exchange sends a request, and returns the seconds until the answers have covered all messages.
func (s *stream) exchange(request []byte, answer uint16, at, messages int) float64 {
	begin := time.Now()
	_, err := s.conn.Write(request)
	check(s.t, err)
	s.receive(answer, at, messages)
	return time.Since(begin).Seconds()
}

// receive reads answers until they cover at least so many messages, and returns how many they cover.
// An answer has its number of messages at the position at.
func (s *stream) receive(answer uint16, at, messages int) (covered int) {
	for covered < messages {
		key, frame, err := s.frames.next()
		switch {
		case err != nil:
			s.t.Fatalf("%d messages are missing: %v", messages-covered, err)
		case key == answer:
			covered += int(be.Uint32(frame[at:]))
		case key == uint16(wire.KeyPublishError):
			s.t.Fatal("the broker refused a message")
		}
	}
	return covered
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
