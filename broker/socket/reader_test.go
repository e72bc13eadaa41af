package socket

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/millrace/millrace/wire"
)

// socketPair returns both ends of one TCP connection.
func socketPair(t *testing.T) (client, server *net.TCPConn) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	dialled, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dialled.Close(); accepted.Close() })
	return dialled.(*net.TCPConn), accepted.(*net.TCPConn)
}

func framed(payload []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(payload))), payload...)
}

// What comes in small frames costs a read each, and no allocation.
func TestFrameReader_readsWithoutAllocating(t *testing.T) {
	client, server := socketPair(t)
	r := NewReader(server, 1<<20)
	defer r.Release()
	frame := framed(make([]byte, 100))
	n := testing.AllocsPerRun(200, func() {
		if _, err := client.Write(frame); err != nil {
			t.Fatal(err)
		}
		if _, err := r.Next(); err != nil {
			t.Fatal(err)
		}
	})
	if n != 0 {
		t.Errorf("a read allocates %v times", n)
	}
}

// A connection at rest lends its large run to others, and that is for nothing.
func TestWriter_lendsRunsWithoutAllocating(t *testing.T) {
	buf := make([]byte, 0, 2*outputBytesKept)
	n := testing.AllocsPerRun(200, func() {
		buf = RecycleOutput(buf)
		if buf != nil {
			t.Fatal("a large run is kept")
		}
		buf = TakeOutput()
		if buf == nil { // the garbage collector was there
			buf = make([]byte, 0, 2*outputBytesKept)
		}
	})
	if n != 0 {
		t.Errorf("a run given and taken allocates %v times", n)
	}
}

func TestFrameReader_splitsWhatComesInAnyPieces(t *testing.T) {
	// Each piece costs a system call, so small pieces get fewer frames.
	for piece, frames := range map[int]int{1: 8, 7: 30, 100: 300, 4096: 300, 4 << 20: 300} {
		var count []byte
		var want [][]byte
		for i := range frames {
			payload := bytes.Repeat([]byte{byte(i)}, 4+i*i*211%9000)
			want = append(want, payload)
			count = append(count, framed(payload)...)
		}
		client, server := socketPair(t)
		go func() {
			for at := 0; at < len(count); at += piece {
				client.Write(count[at:min(at+piece, len(count))])
			}
			client.CloseWrite()
		}()
		reader := NewReader(server, 0)
		for i, payload := range want {
			got, err := reader.Next()
			if err != nil || !bytes.Equal(got, payload) {
				t.Fatalf("pieces of %d: frame %d has %d bytes (%v), want %d", piece, i, len(got), err, len(payload))
			}
		}
		if _, err := reader.Next(); !errors.Is(err, io.EOF) {
			t.Fatalf("after the last frame: %v, want EOF", err)
		}
		reader.Release()
	}
}

func TestFrameReader_claimCostsNothing(t *testing.T) {
	for _, reservation := range []uint32{0xffffffff, 0x80000000, 8193} {
		client, server := socketPair(t)
		client.Write(binary.BigEndian.AppendUint32(nil, reservation))
		reader := NewReader(server, 8192)
		if _, err := reader.Next(); !errors.Is(err, wire.ErrFrameTooLarge) {
			t.Fatalf("reservation of %#x: %v, want %v", reservation, err, wire.ErrFrameTooLarge)
		}
	}
	client, server := socketPair(t)
	client.Write(binary.BigEndian.AppendUint32(nil, 16<<20))
	client.Write(make([]byte, 10_000))
	client.CloseWrite()
	reader := NewReader(server, 0)
	if _, err := reader.Next(); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatalf("half a frame: %v, want %v", err, io.ErrUnexpectedEOF)
	}
	if n := cap(reader.splitter.Held()); n > 16<<10 {
		t.Fatalf("10,000 bytes of a reservationed 16 MiB took a buffer of %d", n)
	}
}

func TestFrameReader_idleHoldsNoBuffer(t *testing.T) {
	client, server := socketPair(t)
	reader := NewReader(server, 0)
	client.Write(framed(make([]byte, 100_000)))
	if _, err := reader.Next(); err != nil {
		t.Fatal(err)
	}
	reader.IdleTimeout = 30 * time.Millisecond
	if _, err := reader.Next(); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("silence: %v, want a time-out", err)
	}
	if reader.buffer != nil {
		t.Fatal("an idle reader holds a buffer")
	}
}

func TestFrameReader_dripDoesNotExtendTheTime(t *testing.T) {
	for _, row := range []struct {
		name string
		set  func(*Reader)
	}{
		{"until", func(r *Reader) { r.Until = time.Now().Add(100 * time.Millisecond) }},
		{"whole", func(r *Reader) {
			r.IdleTimeout = 10 * time.Second
			r.FrameTimeout = 100 * time.Millisecond
		}},
	} {
		t.Run(row.name, func(t *testing.T) {
			client, server := socketPair(t)
			stop := make(chan struct{})
			defer close(stop)
			go func() {
				client.Write([]byte{0, 0, 1, 0})
				tick := time.NewTicker(5 * time.Millisecond)
				defer tick.Stop()
				for {
					select {
					case <-stop:
						return
					case <-tick.C:
						client.Write([]byte{0})
					}
				}
			}()
			reader := NewReader(server, 0)
			row.set(reader)
			if _, err := reader.Next(); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("drip: %v, want a time-out", err)
			}
		})
	}
}

func TestFrameReader_worksWithoutASocket(t *testing.T) {
	client, server := net.Pipe()
	defer client.Close()
	go func() { client.Write(framed([]byte("hello"))); client.Close() }()
	reader := NewReader(server, 0)
	got, err := reader.Next()
	if err != nil || string(got) != "hello" {
		t.Fatalf("%q, %v", got, err)
	}
	if _, err := reader.Next(); !errors.Is(err, io.EOF) {
		t.Fatalf("end: %v", err)
	}
}

func TestBuffers_classHoldsTheSize(t *testing.T) {
	for _, size := range []int{0, 1, 4096, 4097, 65536, 65537, 1 << 20, 1<<24 + 4} {
		buffer := buffers.take(size)
		if len(buffer.bytes) < size {
			t.Fatalf("asked for %d, got %d", size, len(buffer.bytes))
		}
		buffers.give(buffer)
	}
}
