package nettest

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func listen(t *testing.T, n *Network, addr string) *Listener {
	t.Helper()
	l, err := n.Listen(addr)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func TestListener_closeFreesTheAddress(t *testing.T) {
	var n Network
	l := listen(t, &n, "127.0.0.1:0")
	addr := l.Addr().String()
	if _, err := n.Listen(addr); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("a second listener: %v", err)
	}
	waiting, err := n.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	_ = l.Close()
	if _, err := waiting.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("a connection that was not accepted: %v", err)
	}
	if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("accept at a closed port: %v", err)
	}
	if _, err := n.Dial(addr); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("dial to a closed port: %v", err)
	}
	listen(t, &n, addr)
	_ = l.Close() // must not close the new listener
	if _, err := n.Dial(addr); err != nil {
		t.Errorf("dial to the new listener: %v", err)
	}
}

func TestListener_dropsPacketsBeyondItsQueue(t *testing.T) {
	var n Network
	from, to := listen(t, &n, "127.0.0.1:0"), listen(t, &n, "127.0.0.1:0")
	for i := range packetsMax + 1 {
		from.Send(to.Addr().String(), []byte{byte(i)})
	}
	_ = to.Close()
	count := 0
	for p := range to.Packets() {
		if p.Data[0] != byte(count) || p.From.String() != from.Addr().String() {
			t.Fatalf("packet %d is %+v", count, p)
		}
		count++
	}
	if count != packetsMax {
		t.Errorf("%d packets arrived", count)
	}
}

func TestConn_buffersAndKeepsDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n Network
		l := listen(t, &n, "127.0.0.1:0")
		client, _ := n.Dial(l.Addr().String())
		server, _ := l.Accept()
		deadline := time.Now().Add(time.Minute)
		_ = client.SetDeadline(deadline)
		if written, err := client.Write(make([]byte, BufferBytes+1)); written != BufferBytes || !errors.Is(err, os.ErrDeadlineExceeded) || !time.Now().Equal(deadline) {
			t.Errorf("a write beyond the buffer: %d bytes, %v, at %v", written, err, time.Now())
		}
		if _, err := client.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a read after the deadline: %v", err)
		}
		_ = client.SetDeadline(time.Time{})
		_ = client.CloseWrite()
		if got, err := io.ReadAll(server); len(got) != BufferBytes || err != nil {
			t.Errorf("the server read %d bytes, %v", len(got), err)
		}
		_, _ = server.Write([]byte("answer"))
		_ = server.Close()
		if got, err := io.ReadAll(client); string(got) != "answer" || err != nil {
			t.Errorf("the half-closed client read %q, %v", got, err)
		}
	})
}
