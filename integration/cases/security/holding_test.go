//go:build cases

package security

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// A client can hold a node's memory by sending half a frame, or by not reading its answers. A node
// with little memory must survive that, and keep serving its other clients.

// small is the memory and the number of files that the nodes of these tests get.
var small = harness.Allowance{Memory: 512 << 20, Files: 1024}

const (
	// holdersAtOnce is how many clients keep the node waiting, with frames of so many
	// bytes: together twice what the node has.
	holdersAtOnce = 128
	frameBytes    = 8 << 20
	// trickleBytes is how many single bytes a slow writer sends.
	trickleBytes = 10
	// steadyWithin is how long a client that does its part may wait for a confirm
	// meanwhile, five times the goal: the machine may be busy.
	steadyWithin = 10 * time.Second
)

func TestHolding_halfFrames(t *testing.T) {
	t.Parallel()
	n := harness.StartWithin(t, small, fmt.Sprintf("MILLRACE_STREAM__FRAME_MAX=%d", frameBytes))
	s := newSteady(t, n, "steady")
	frame := make([]byte, frameBytes)
	binary.BigEndian.PutUint32(frame, frameBytes)
	binary.BigEndian.PutUint16(frame[4:], uint16(wire.KeyPublish))
	binary.BigEndian.PutUint16(frame[6:], 1)
	// The node reads only the frames for which it has memory. The other writes last until the test ends.
	taken := make(chan net.Conn, holdersAtOnce)
	for range holdersAtOnce {
		conn := enter(t, n)
		_ = conn.SetDeadline(time.Time{})
		go func() {
			_, _ = conn.Write(frame[:frameBytes-trickleBytes])
			taken <- conn
		}()
	}
	rig.Eventually(t, "most clients wait for memory", func() bool {
		all := rig.GetJSON[admin.Across[admin.Connection]](t, n, "/api/v1/connections").Items
		return len(slices.DeleteFunc(all, func(c admin.Connection) bool { return !c.Blocked })) > holdersAtOnce/2
	})
	s.trickle([]net.Conn{<-taken})
	s.end(n)
}

// Clients without a login open more connections than the node may have files, and send
// their first frame slowly. New streams still get their files.
func TestHolding_beforeLogin(t *testing.T) {
	t.Parallel()
	n := harness.StartWithin(t, small)
	s := newSteady(t, n, "steady")
	half := binary.BigEndian.AppendUint32(nil, 8000)
	half = binary.BigEndian.AppendUint16(half, uint16(wire.KeyPeerProperties))
	half = append(binary.BigEndian.AppendUint16(half, 1), make([]byte, 4000)...)
	var conns []net.Conn
	for range small.Files + 100 {
		conns = append(conns, hold(t, n.Stream, string(half)))
	}
	s.trickle(conns)
	healthy(t, n)
	newStream := "new"
	if err := s.conn.Create(t.Context(), newStream, nil); err != nil {
		t.Fatal(err)
	}
	fill(t, s.conn, newStream)
	s.end(n)
}

func TestHolding_largeAnswers(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	n := harness.StartWithin(t, small, fmt.Sprintf("MILLRACE_STREAM__FRAME_MAX=%d", frameBytes))
	s := newSteady(t, n, "steady")
	frame := wire.Append(nil, &wire.Metadata{Correlation: 1, Streams: wire.StringsOf(manyNames()...)})
	for range holdersAtOnce {
		send(t, enter(t, n), frame)
	}
	s.end(n)
}

// A client that reads nothing is closed at its timeout. Bytes that its kernel accepts do not count
// as progress.
func TestHolding_neverReads(t *testing.T) {
	t.Parallel()
	const waitTimeout = 4 * time.Second
	n := harness.Start(t, "MILLRACE_STREAM__BLOCKED_SOCKET_TIMEOUT="+waitTimeout.String())
	s := newSteady(t, n, "steady")
	fill(t, s.conn, "steady")
	conn := enter(t, n)
	if err := conn.(*net.TCPConn).SetReadBuffer(4 << 10); err != nil {
		t.Fatal(err)
	}
	begin := time.Now()
	send(t, conn, wire.Append(nil, &wire.Subscribe{Correlation: 1, Stream: "steady", Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Credit: math.MaxInt16}))
	for connected(t, n, conn.LocalAddr().String()) {
		if time.Since(begin) > 5*waitTimeout {
			t.Fatalf("the client is still connected after %v", time.Since(begin))
		}
		time.Sleep(50 * time.Millisecond)
	}
	took := time.Since(begin)
	t.Logf("FIGURE client that reads nothing: cut after %.1f s; goal %.1f s", took.Seconds(), waitTimeout.Seconds())
	if took < waitTimeout || took > waitTimeout*7/4 {
		t.Errorf("disconnected after %v and not after %v", took, waitTimeout)
	}
	s.end(n)
}

// fill publishes more than sockets hold.
func fill(t *testing.T, conn *client.Conn, stream string) {
	t.Helper()
	messages := slices.Repeat([][]byte{make([]byte, 50_000)}, 500)
	harness.Must(t, harness.Publish(t.Context(), conn, client.PublisherConfig{Stream: stream}, messages...))
}

// connected tells whether the node has a client at the address.
func connected(t *testing.T, n *harness.Node, client string) bool {
	t.Helper()
	list, err := n.Get("/api/v1/connections")
	if err != nil {
		t.Fatal(err)
	}
	return strings.Contains(string(list), client)
}

// manyNames are different names that fill a frame.
func manyNames() []string {
	var list []string
	for left := frameBytes - 4096; left > 0; {
		name := fmt.Sprintf("%02000d", len(list))
		list = append(list, name)
		left = left - len(name) - 2
	}
	return list
}

// send writes to a client's connection. The node may have closed it for others.
func send(t *testing.T, c net.Conn, b []byte) {
	t.Helper()
	_ = c.SetWriteDeadline(time.Now().Add(steadyWithin))
	if _, err := c.Write(b); err != nil && !closedByPeer(err) {
		t.Fatal(err)
	}
}

// closedByPeer tells whether the node ended a connection, or takes nothing more.
func closedByPeer(err error) bool {
	return errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) || errors.Is(err, os.ErrDeadlineExceeded)
}

// enter logs in a client that reads nothing afterwards.
func enter(t *testing.T, n *harness.Node) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", n.Stream)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(steadyWithin))
	raw := client.NewRaw(conn)
	for _, request := range []wire.Command{
		&wire.PeerProperties{Correlation: 4}, &wire.SaslHandshake{Correlation: 1},
		&wire.SaslAuthenticate{Correlation: 2, Mechanism: "PLAIN", Data: []byte("\x00guest\x00guest")},
	} {
		if _, err := raw.Request(request); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := raw.NextCommand(); err != nil { // Tune
		t.Fatal(err)
	}
	if err := raw.Send(&wire.Tune{FrameMax: frameBytes}); err != nil {
		t.Fatal(err)
	}
	if _, err := raw.Request(&wire.Open{Correlation: 3, VirtualHost: "/"}); err != nil {
		t.Fatal(err)
	}
	_ = conn.SetDeadline(time.Time{})
	return conn
}

// steady is a well-behaved publisher and consumer. Neither reconnects, so a closed connection fails
// the test.
type steady struct {
	t         *testing.T
	conn      *client.Conn
	stop      chan struct{}
	ended     chan error
	read      atomic.Int64 // messages
	published int64
	worst     time.Duration // wait for a confirm
}

func newSteady(t *testing.T, n *harness.Node, stream string) *steady {
	t.Helper()
	conn, err := client.Dial(t.Context(), client.Config{Addr: n.Stream})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Abort)
	if err := conn.Create(t.Context(), stream, nil); err != nil {
		t.Fatal(err)
	}
	s := &steady{t: t, conn: conn, stop: make(chan struct{}), ended: make(chan error, 1)}
	if _, err := conn.Subscribe(t.Context(), client.ConsumerConfig{
		Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Deliver: func(d *client.Delivery) { s.read.Add(int64(d.Header.Records)) },
	}); err != nil {
		t.Fatal(err)
	}
	p, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: stream})
	if err != nil {
		t.Fatal(err)
	}
	go func() { s.ended <- s.run(p) }()
	return s
}

// run publishes one frame at a time, and waits for its confirm.
func (s *steady) run(p *client.Publisher) error {
	message := make([]byte, 1000)
	for pace := time.Tick(5 * time.Millisecond); ; {
		select {
		case <-s.stop:
			return nil
		case <-s.conn.Done():
			return s.conn.Err()
		case <-pace:
		}
		begin := time.Now()
		for range 20 {
			if _, err := p.Publish(message); err != nil {
				return err
			}
			s.published++
		}
		if err := p.Drain(s.t.Context()); err != nil {
			return err
		}
		s.worst = max(s.worst, time.Since(begin))
	}
}

// await waits until so many messages were read.
func (s *steady) await(messages int64) {
	s.t.Helper()
	for late := time.Now().Add(steadyWithin); s.read.Load() < messages; time.Sleep(time.Millisecond) {
		if time.Now().After(late) {
			s.t.Fatalf("V10: %d of %d messages were read", s.read.Load(), messages)
		}
	}
}

// trickle makes slow writers of the connections. Each sends one byte at a time, and the
// steady reader must get a new message in between.
func (s *steady) trickle(conns []net.Conn) {
	s.t.Helper()
	for range trickleBytes {
		for _, conn := range conns {
			send(s.t, conn, []byte(" "))
		}
		s.await(s.read.Load() + 1)
	}
}

// end reports the progress of the publisher and the consumer, and checks that the node still runs.
func (s *steady) end(n *harness.Node) {
	s.t.Helper()
	close(s.stop)
	select {
	case err := <-s.ended:
		if err != nil {
			s.t.Fatalf("the publisher ended: %v; the node runs: %v", err, n.Running())
		}
	case <-time.After(steadyWithin):
		s.t.Fatalf("nothing is confirmed for %v", steadyWithin)
	}
	s.await(s.published)
	if s.worst > steadyWithin {
		s.t.Errorf("a confirm took %v", s.worst)
	}
	s.t.Logf("FIGURE longest wait for a confirm: %.2f s; goal 2 s (%d messages; the node has %d MB in memory)", s.worst.Seconds(), s.published, n.Resident()>>20)
}
