package node

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

func TestPausingListener_refusesClientsAndKeepsItsPort(t *testing.T) {
	want := func(err, wanted error) {
		t.Helper()
		if !errors.Is(err, wanted) {
			t.Fatalf("got %v, want %v", err, wanted)
		}
	}
	first, err := net.Listen("tcp", "127.0.0.1:0")
	want(err, nil)
	addr := first.Addr().String()
	l := &pausingListener{addr: first.Addr(), sockets: new(systemSockets), open: first, resumed: make(chan struct{}, 1), closed: make(chan struct{})}
	defer l.Close()
	accepted := make(chan error, 1)
	accept := func() {
		conn, err := l.Accept()
		if err == nil {
			t.Cleanup(func() { conn.Close() }) // it stays on the port during the next pause
		}
		accepted <- err
	}
	for range 3 {
		go accept()
		want(l.setPaused(true), nil)
		_, err = net.Dial("tcp", addr)
		want(err, syscall.ECONNREFUSED)
		_, err = net.Listen("tcp", addr)
		want(err, syscall.EADDRINUSE)

		want(l.setPaused(false), nil)
		conn, err := net.Dial("tcp", addr)
		want(err, nil)
		defer conn.Close()
		want(<-accepted, nil)
	}
	go accept()
	want(l.setPaused(true), nil)
	want(l.Close(), nil)
	want(<-accepted, net.ErrClosed)
	want(l.setPaused(false), nil)
	next, err := net.Listen("tcp", addr)
	want(err, nil)
	next.Close()
}
