package admission

import (
	"net"
	"testing"
	"time"
)

// write sends bytes with the patience, and returns how long that took.
func write(conn net.Conn, limit time.Duration, bytes int) (time.Duration, error) {
	p, begin, b := NewPatience(conn, limit, nil), time.Now(), make([]byte, bytes)
	for p.Begin(); len(b) > 0; {
		if err := conn.SetWriteDeadline(p.Deadline()); err != nil {
			return 0, err
		}
		n, err := conn.Write(b)
		if err != nil && !p.Left(n, err) {
			return time.Since(begin), err
		}
		b = b[n:]
	}
	return time.Since(begin), nil
}

// socketPair is a TCP connection with a reader that has little room.
func socketPair(t *testing.T) (writer, reader net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if reader, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = reader.Close() })
	_ = reader.(*net.TCPConn).SetReadBuffer(4 << 10)
	if writer, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = writer.Close() })
	return writer, reader
}

const muchBytes = 32 << 20 // more than sockets hold

func TestPatience_endsWithoutReading(t *testing.T) {
	t.Parallel()
	const limit = time.Second
	writer, _ := socketPair(t)
	took, err := write(writer, limit, muchBytes)
	if err == nil || took < limit {
		t.Fatalf("after %v: %v", took, err)
	}
	t.Logf("FIGURE patience: over after %.2f s; goal %.2f s", took.Seconds(), limit.Seconds())
}

// A slow reader never times out while it makes progress.
func TestPatience_waitsForSlowReaders(t *testing.T) {
	t.Parallel()
	const limit = 500 * time.Millisecond
	writer, reader := socketPair(t)
	stop := make(chan struct{})
	defer close(stop)
	go func() {
		piece, ticks := make([]byte, muchBytes/32), time.NewTicker(limit/10)
		defer ticks.Stop()
		for {
			select {
			case <-stop:
				return
			case <-ticks.C:
				if _, err := reader.Read(piece); err != nil {
					return
				}
			}
		}
	}()
	if took, err := write(writer, limit, muchBytes/8); err != nil {
		t.Fatalf("after %v: %v", took, err)
	}
}
