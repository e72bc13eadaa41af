package node

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/node/config"
)

func listenOn(t *testing.T, stream string) portSet {
	t.Helper()
	c := config.Dev()
	c.StreamAddr = stream
	c.HTTPAddr = "localhost:0"
	c.ManagementAddr = ""
	l, err := takePorts(new(systemSockets), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return l
}

func TestListen_localhostIsEveryLoopbackAddress(t *testing.T) {
	l := listenOn(t, "localhost:0")
	if len(l.Management) != 0 {
		t.Error("an empty address is listened on")
	}
	if _, err := net.Dial("tcp", l.Stream[0].Addr().String()); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("dial before clients can be served: %v", err)
	}
	port := l.Stream[0].Addr().(*net.TCPAddr).Port
	opened, err := openPort(l.Stream)
	if err != nil {
		t.Fatal(err)
	}
	defer closePorts(opened)
	for _, one := range opened {
		addr := one.Addr().(*net.TCPAddr)
		if addr.Port != port || !addr.IP.IsLoopback() {
			t.Errorf("listens on %s, want port %d on loopback", addr, port)
		}
		conn, err := net.Dial("tcp", addr.String())
		if err != nil {
			t.Errorf("dial %s: %v", addr, err)
			continue
		}
		conn.Close()
	}
}

func TestListen_everyAddress(t *testing.T) {
	for _, every := range []string{"0.0.0.0:0", "[::]:0", ":0"} {
		opened, err := openPort(listenOn(t, every).Stream)
		if err != nil {
			t.Fatal(err)
		}
		defer closePorts(opened)
		_, port, _ := net.SplitHostPort(opened[0].Addr().String())
		conn, err := net.Dial("tcp", net.JoinHostPort("127.0.0.1", port))
		if err != nil {
			t.Fatalf("%s: %v", every, err)
		}
		conn.Close()
	}
}

// TestListen_takenPortEndsAll: a port is taken from the moment that it is reserved,
// for whoever listens and for whoever reserves, also right after a node that was
// killed with connections open.
func TestListen_takenPortEndsAll(t *testing.T) {
	first := listenOn(t, nettest.FreeAddress(t))
	addr := first.Stream[0].Addr().String()
	taken := func(when string) {
		t.Helper()
		c := config.Dev()
		c.HTTPAddr = "localhost:0"
		c.ManagementAddr = ""
		c.StreamAddr = addr
		l, err := takePorts(new(systemSockets), c)
		if err == nil {
			l.Close()
		}
		var op *net.OpError
		if !errors.As(err, &op) || !errors.Is(op.Err, syscall.EADDRINUSE) || op.Addr.String() != addr {
			t.Errorf("reserved %s: %v", when, err)
		}
		if l, err := net.Listen("tcp", addr); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("listened on %s: %v", when, errors.Join(err, l.Close()))
		}
	}
	taken("while it is reserved")
	opened, err := openPort(first.Stream)
	if err != nil {
		t.Fatal(err)
	}
	taken("while it is open")
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	inside, err := opened[0].Accept()
	if err != nil {
		t.Fatal(err)
	}
	closePorts(opened)
	_ = inside.Close() // first, so that the port's own side lingers
	again := listenOn(t, addr)
	taken("while it is reserved once more")
	if opened, err = openPort(again.Stream); err != nil {
		t.Fatal(err)
	}
	closePorts(opened)
}

// TestListen_smallReceiveBuffers sends a lot to a client that shrinks its
// receive buffer after it has connected, as the official Go client does. With
// segments larger than such a window this takes a minute.
func TestListen_smallReceiveBuffers(t *testing.T) {
	const size = 4 << 20
	opened, err := openPort(listenOn(t, "127.0.0.1:0").Stream)
	if err != nil {
		t.Fatal(err)
	}
	defer closePorts(opened)
	l := opened[0]
	sent := make(chan error, 1)
	go func() {
		conn, err := l.Accept()
		if err == nil {
			_, err = conn.Write(make([]byte, size))
			conn.Close()
		}
		sent <- err
	}()
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.(*net.TCPConn).SetReadBuffer(8192); err != nil {
		t.Fatal(err)
	}
	if err := conn.SetReadDeadline(time.Now().Add(15 * time.Second)); err != nil {
		t.Fatal(err)
	}
	begin := time.Now()
	n, err := io.Copy(io.Discard, conn)
	if err != nil || n != size {
		t.Fatalf("%d of %d bytes came: %v", n, size, err)
	}
	if err := <-sent; err != nil {
		t.Fatal(err)
	}
	t.Logf("FIGURE small receive buffer: %d MiB came in %d ms", size>>20, time.Since(begin).Milliseconds())
}
