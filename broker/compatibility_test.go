package broker_test

import (
	"fmt"
	"net"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/wire"
)

// writeCounter is a listener for one connection. It reports the size of each write.
type writeCounter struct {
	net.Listener
	sizes chan int
}

func (l writeCounter) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return countedConn{conn, l.sizes}, err
}

type countedConn struct {
	net.Conn
	sizes chan int
}

func (c countedConn) Write(b []byte) (int, error) {
	c.sizes <- len(b)
	return c.Conn.Write(b)
}

// Some clients fail if the first Deliver or ConsumerUpdate comes with the answer to Subscribe.
func TestSubscribe_answerHasItsOwnWrite(t *testing.T) {
	h := serve(t, nil)
	counted, connect := listen(t)
	listener := writeCounter{counted, make(chan int, 100)}
	go h.port.Serve(listener, nil)
	h.connect = connect
	p := h.open(t)
	p.create("s")
	p.declare(1, "", "s")
	p.publish(1, 1, "a")
	p.wantConfirms(1, 1, 1)
	want := len(wire.Append(nil, &wire.Response{To: wire.KeySubscribe}))
	for id := range uint8(100) {
		for len(listener.sizes) > 0 {
			<-listener.sizes
		}
		if id < 50 {
			p.subscribe(id, "s", first, 1)
			p.wantDeliver()
		} else {
			p.subscribe(id, "s", first, 1, "single-active-consumer", "true", "name", fmt.Sprint(id))
			p.await(wire.KeyConsumerUpdate)
		}
		if got := <-listener.sizes; got != want {
			t.Fatalf("subscription %d: the answer of %d bytes left in a write of %d", id, want, got)
		}
	}
}

// Real replicas take references of 1 to 255 bytes.
func TestReferences_emptyAndTooLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := forwardTo(t, serveReal(t, vfstest.NewMem(), "data", nil), nil)
		for stream, p := range map[string]*peer{"local": n.leader.open(t), "forwarded": n.open(t)} {
			n.created(t, stream)
			wantOffset := func(reference string, code wire.ResponseCode, offset uint64) {
				t.Helper()
				got := p.ask(&wire.QueryOffset{Reference: reference, Stream: stream}).(*wire.QueryOffsetResponse)
				if got.Code != code || got.Offset != offset {
					t.Errorf("%s: offset of a reference of %d bytes: %+v, want %d and %d", stream, len(reference), got, code, offset)
				}
			}
			p.declare(1, "", stream)
			p.publish(1, 7, "a")
			p.wantConfirms(1, 7, 1)
			long := strings.Repeat("r", 256)
			for _, reference := range []string{"", long} {
				got := p.ask(&wire.QueryPublisherSequence{Reference: reference, Stream: stream}).(*wire.QueryPublisherSequenceResponse)
				if got.Code != wire.CodeOK || got.Sequence != 0 {
					t.Errorf("%s: sequence of a reference of %d bytes: %+v", stream, len(reference), got)
				}
				wantOffset(reference, wire.CodeNoOffset, 0)
				p.wantCode(p.ask(&wire.QueryOffset{Reference: reference, Stream: "missing"}), wire.CodeStreamDoesNotExist)
				p.send(&wire.StoreOffset{Reference: reference, Stream: stream, Offset: 9})
			}
			wantOffset("", wire.CodeOK, 9)
			wantOffset("(empty reference)", wire.CodeOK, 9) // the name on disk, which must not change
			wantOffset(long, wire.CodeNoOffset, 0)
			wantOffset(long[:255], wire.CodeNoOffset, 0)
		}
	})
}

func TestConfirm_duplicatesHaveTheirOwnFrame(t *testing.T) {
	p := serveReal(t, vfstest.NewMem(), "data", nil).open(t)
	p.create("s")
	for id, row := range []struct {
		reference string
		ids       []uint64
		frames    [][]uint64
	}{
		{"rising", []uint64{0, 1, 5}, [][]uint64{{0, 1, 5}}},
		{"pairs", []uint64{0, 0, 1, 1}, [][]uint64{{0, 1}, {0, 1}}},
		{"three times", []uint64{4, 4, 4}, [][]uint64{{4}, {4}, {4}}},
		{"resent", []uint64{1, 2, 3, 2, 3, 4}, [][]uint64{{1, 2, 3, 4}, {2, 3}}},
		{"", []uint64{9, 9, 2}, [][]uint64{{9, 9, 2}}}, // all three are stored
	} {
		p.declare(uint8(id), row.reference, "s")
		var b wire.PublishBuilder
		b.Begin(nil, 1, uint8(id))
		for _, n := range row.ids {
			b.Add(n, []byte("m"))
		}
		p.write(b.End())
		for _, want := range row.frames {
			if got := p.await(wire.KeyPublishConfirm).(*wire.PublishConfirm).IDs; !slices.Equal(got, want) {
				t.Fatalf("%q: confirm of %v, want %v", row.reference, got, want)
			}
		}
	}
}

// With Nagle's algorithm a client sends Open only after its Tune is acknowledged. A delayed
// acknowledgement takes 40 ms every time, so one fast attempt shows that there is none.
func TestOpen_doesNotWaitForADelayedAcknowledgement(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has TCP_QUICKACK")
	}
	h := serve(t, nil)
	for range 50 {
		conn, err := net.Dial("tcp", h.addr)
		if err != nil {
			t.Fatal(err)
		}
		conn.(*net.TCPConn).SetNoDelay(false)
		begin := time.Now()
		newPeer(t, conn).advance(5, "guest", "guest", &wire.Tune{})
		if took := time.Since(begin); took < 30*time.Millisecond {
			t.Logf("the handshake took %s", took)
			return
		}
	}
	t.Error("none of 50 handshakes took less than 30 ms")
}

// The same holds for the frame after StoreOffset, which is usually Credit. TCP skips a delay now and then,
// so this takes several fast attempts in a row.
func TestStoreOffset_doesNotDelayTheNextFrame(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has TCP_QUICKACK")
	}
	conn, err := net.Dial("tcp", serve(t, nil).addr)
	if err != nil {
		t.Fatal(err)
	}
	conn.(*net.TCPConn).SetNoDelay(false)
	p := newPeer(t, conn)
	p.advance(5, "guest", "guest", &wire.Tune{})
	p.create("s")
	for attempt, fast := 0, 0; fast < 5; attempt++ {
		if attempt == 100 {
			t.Fatal("the frames wait for delayed acknowledgements")
		}
		begin := time.Now()
		p.SetDeadline(peerDeadline())
		p.send(&wire.StoreOffset{Reference: "app", Stream: "s"})
		p.ask(&wire.QueryOffset{Correlation: p.next(), Reference: "app", Stream: "s"})
		fast++
		if time.Since(begin) > 30*time.Millisecond {
			fast = 0
		}
	}
}

func TestMetadata_drainedLeader(t *testing.T) {
	h := serve(t, nil)
	p := h.open(t)
	p.create("s")
	wantNamed := func(when string, want bool) {
		t.Helper()
		answer := p.ask(&wire.Metadata{Streams: wire.StringsOf("s")}).(*wire.MetadataResponse)
		got := answer.Streams.Slice()[0]
		if got.Code != wire.CodeOK || (got.Leader != wire.NoLeader) != want || (answer.Brokers.Len() > 0) != want {
			t.Errorf("%s: %+v of %+v", when, got, answer.Brokers.Slice())
		}
	}
	h.drain(t, nodeName)
	wantNamed("the only node is drained", false)
	h.do(t, &catalog.MarkNode{ID: nodeName})
	wantNamed("after the drain", true)
	h.addReplica(t, "s", "n2", "two.example:1234")
	h.promote(t, "s", "n2")
	h.drain(t, nodeName)
	wantNamed("until the other replica takes over", true)
	h.drain(t, "n2")
	wantNamed("all replicas are drained", false)
	h.do(t, &catalog.MarkNode{ID: nodeName, Leaving: true})
	wantNamed("until the replica has moved", true)
}

func TestSasl_anonymousIsNotOffered(t *testing.T) {
	p := serve(t, nil).dial(t)
	p.advance(1, "", "", nil)
	if offered := p.ask(&wire.SaslHandshake{}).(*wire.SaslHandshakeResponse).Mechanisms.Slice(); slices.Contains(offered, "ANONYMOUS") {
		t.Errorf("mechanisms %q", offered)
	}
	p.wantCode(p.ask(&wire.SaslAuthenticate{Mechanism: "ANONYMOUS"}), wire.CodeSaslMechanismNotSupported)
	p.wantEnd()
}
