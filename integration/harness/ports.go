package harness

import (
	"fmt"
	"net"
	"sync"
	"testing"
)

// Nodes use ports below the kernel's ephemeral range. Otherwise another socket could take a stopped
// node's port.
const (
	portsFrom = 16_000
	portsTo   = 32_000
	// portsPerBlock is how many ports a test process claims at a time.
	portsPerBlock = 50
)

// portPool hands out each port once. The tests of several packages run at the same time, and a
// stopped node's port looks free to all of them. A pool therefore claims a whole block of ports: it
// listens on the first one until the process ends.
type portPool struct {
	mu        sync.Mutex
	claims    []net.Listener
	next, end int // the unused part of the newest block
}

var ports portPool

// freePorts returns n free loopback addresses. It never returns the same one twice.
func freePorts(t testing.TB, n int) []string {
	t.Helper()
	addrs, err := ports.take(n)
	if err != nil {
		t.Fatal(err)
	}
	return addrs
}

func (p *portPool) take(n int) (addrs []string, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for ; len(addrs) < n; p.next++ {
		if p.next == p.end {
			if err := p.claim(); err != nil {
				return nil, err
			}
		}
		if l, err := net.Listen("tcp", loopback(p.next)); err == nil {
			_ = l.Close()
			addrs = append(addrs, loopback(p.next))
		}
	}
	return addrs, nil
}

// claim moves the pool to the next block that no other pool has.
func (p *portPool) claim() error {
	for first := max(portsFrom, p.end); first < portsTo; first += portsPerBlock {
		if l, err := net.Listen("tcp", loopback(first)); err == nil {
			p.claims = append(p.claims, l)
			p.next, p.end = first+1, first+portsPerBlock
			return nil
		}
	}
	return fmt.Errorf("no block of ports from %d to %d is free", portsFrom, portsTo)
}

func loopback(port int) string { return fmt.Sprintf("localhost:%d", port) }
