package nettest

import (
	"io"
	"net"
	"time"
)

// SlowReader reads no faster than a rate, in steps of at most 100 ms.
type SlowReader struct {
	Reader         io.Reader
	BytesPerSecond int
}

func (r SlowReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b[:min(len(b), max(r.BytesPerSecond/10, 1))])
	time.Sleep(time.Duration(n) * time.Second / time.Duration(r.BytesPerSecond))
	return n, err
}

// SlowConn receives no faster than a rate.
type SlowConn struct {
	net.Conn
	BytesPerSecond int
}

func (c SlowConn) Read(b []byte) (int, error) {
	return SlowReader{Reader: c.Conn, BytesPerSecond: c.BytesPerSecond}.Read(b)
}
