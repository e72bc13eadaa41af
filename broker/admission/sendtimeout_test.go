package admission

import (
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// write sends bytes under the send timeout, and returns how long that took.
func write(conn net.Conn, limit time.Duration, bytes int) (time.Duration, error) {
	p, begin, b := NewSendTimeout(conn, limit, nil), time.Now(), make([]byte, bytes)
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

// socketPair returns both ends of a TCP connection.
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
	if writer, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = writer.Close() })
	return writer, reader
}

const muchBytes = 32 << 20 // more than sockets hold

func TestSendTimeout_endsWithoutReading(t *testing.T) {
	t.Parallel()
	const limit = time.Second
	writer, reader := socketPair(t)
	_ = reader.(*net.TCPConn).SetReadBuffer(4 << 10)
	took, err := write(writer, limit, muchBytes)
	if err == nil || took < limit {
		t.Fatalf("after %v: %v", took, err)
	}
	t.Logf("FIGURE patience: over after %.2f s; goal %.2f s", took.Seconds(), limit.Seconds())
}

// A slow reader never times out while it makes progress.
func TestSendTimeout_waitsForSlowReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, pieces = time.Second, 20
		writer, reader := net.Pipe()
		defer writer.Close()
		go func() {
			for piece := make([]byte, 1); ; {
				if _, err := reader.Read(piece); err != nil {
					return
				}
				time.Sleep(limit / 2)
			}
		}()
		if took, err := write(writer, limit, pieces); err != nil || took < limit {
			t.Errorf("after %v: %v", took, err)
		}
		time.Sleep(limit) // the reader's last pause
	})
}

// Bytes that leave the kernel's buffer are progress, although no write takes any.
func TestSendTimeout_countsAcknowledgedBytes(t *testing.T) {
	writer, reader := socketPair(t)
	p := NewSendTimeout(writer, time.Hour, nil)
	if _, ok := unacknowledged(p.raw); !ok {
		t.Skip("this kernel can't be asked")
	}
	p.Begin()
	written, much := 0, make([]byte, muchBytes)
	for int64(written)-p.taken < 32<<10 { // until some bytes wait in our kernel
		_ = writer.SetWriteDeadline(time.Now().Add(10 * time.Millisecond))
		n, err := writer.Write(much)
		if !p.Left(n, err) {
			t.Fatal(err)
		}
		written += n
	}
	before := p.since
	if _, err := io.CopyN(io.Discard, reader, int64(written)); err != nil {
		t.Fatal(err)
	}
	if !p.Left(0, os.ErrDeadlineExceeded) || !p.since.After(before) {
		t.Error("the reader's progress is not noticed")
	}
}
