package nettest

import (
	"fmt"
	"net"
	"sync"
	"syscall"
	"testing"
)

// These ports lie below the kernel's ephemeral range. Otherwise any socket could take one while
// nothing listens on it.
const (
	portsFrom = 16_000
	portsTo   = 32_000
	// portsPerBlock is how many ports a test process reserves at a time.
	portsPerBlock = 50
)

// portPool hands out each port once. The tests of several packages run at the same time, and a
// stopped node's port looks free to all of them. A pool therefore reserves a whole block of ports: it
// listens on the first one until the process ends.
type portPool struct {
	mu        sync.Mutex
	reserved  []net.Listener
	next, end int // the unused part of the newest block
}

var ports portPool

// FreePort returns a real port of the loopback interface that no other test gets. It refuses
// connections until the caller listens on it, and the caller may close it and listen again.
func FreePort(t testing.TB) int {
	t.Helper()
	port, err := ports.take()
	if err != nil {
		t.Fatal(err)
	}
	return port
}

// TakePort is FreePort for callers without a test.
func TakePort() (int, error) { return ports.take() }

// FreeAddress returns the address of a FreePort.
func FreeAddress(t testing.TB) string {
	t.Helper()
	return loopback(FreePort(t))
}

func (p *portPool) take() (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		if p.next == p.end {
			if err := p.reserve(); err != nil {
				return 0, err
			}
		}
		port := p.next
		p.next++
		if l, err := net.Listen("tcp", loopback(port)); err == nil {
			return port, endProbe(l.(*net.TCPListener))
		}
	}
}

// endProbe stops listening before it closes the socket, because a child that was just forked has a copy until its exec.
func endProbe(l *net.TCPListener) error {
	if raw, err := l.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = syscall.Shutdown(int(fd), syscall.SHUT_RDWR) }) // only Linux supports that
	}
	return l.Close()
}

// reserve moves the pool to the next block that no other pool has.
func (p *portPool) reserve() error {
	for first := max(portsFrom, p.end); first < portsTo; first += portsPerBlock {
		if l, err := net.Listen("tcp", loopback(first)); err == nil {
			p.reserved = append(p.reserved, l)
			p.next = first + 1
			p.end = first + portsPerBlock
			return nil
		}
	}
	return fmt.Errorf("no block of ports from %d to %d is free", portsFrom, portsTo)
}

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
