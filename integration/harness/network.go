package harness

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
)

// Network puts a TCP proxy in front of each node's cluster port. The first bytes of a connection
// name the dialer, so each direction between two nodes can be cut separately.
//
// A cut delays data instead of dropping it, as TCP does across an outage. The data arrives late and
// in order, unless the sender gives up first. Gossip bypasses the proxies and so never sees a cut.
type Network struct {
	// Link carries the traffic between all nodes.
	Link Link

	mu   sync.Mutex // guards all below
	cond *sync.Cond // on mu; signals a change of cut or over
	cut  map[direction]bool
	over bool
	// passed counts bytes.
	passed map[direction]int64
	// disturbed counts the times that data waited at a cut.
	disturbed int
}

type direction struct{ from, to string }

// StartPartitionable is StartCluster with a network that can be cut.
func StartPartitionable(t testing.TB, n int, args ...string) (*Cluster, *Network) {
	t.Helper()
	c, network := PreparePartitionable(t, n, args...)
	c.Restart(c.Nodes...)
	return c, network
}

// PreparePartitionable is StartPartitionable without starting the nodes.
func PreparePartitionable(t testing.TB, n int, args ...string) (*Cluster, *Network) {
	t.Helper()
	network := &Network{cut: map[direction]bool{}, passed: map[direction]int64{}}
	network.cond = sync.NewCond(&network.mu)
	return prepareCluster(t, onLoopback(t, n, network), sharedSecret, args), network
}

// Disturbed counts the times that data has waited at a cut.
func (w *Network) Disturbed() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.disturbed
}

// Cut blocks the traffic from one node to another.
func (w *Network) Cut(from, to *Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cut[direction{from.Name, to.Name}] = true
}

// CutBoth blocks the traffic between two nodes in both directions.
func (w *Network) CutBoth(a, b *Node) {
	w.Cut(a, b)
	w.Cut(b, a)
}

// Heal removes all cuts. Delayed data is delivered first.
func (w *Network) Heal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.cut)
	w.cond.Broadcast()
}

// close ends all waiting.
func (w *Network) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.over = true
	w.cond.Broadcast()
}

// await blocks while a direction is cut. It returns false if the network is closed.
func (w *Network) await(d direction) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.cut[d] && !w.over {
		w.disturbed++
		w.cond.Wait()
	}
	return !w.over
}

// proxy starts a proxy for the node at addr and returns the proxy's address.
func (w *Network) proxy(t testing.TB, node, addr string) string {
	t.Helper()
	l, err := net.Listen("tcp", "localhost:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = l.Close()
		w.close()
	})
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go w.pass(conn, node, addr)
		}
	}()
	return l.Addr().String()
}

// pass serves one connection to a node.
func (w *Network) pass(in net.Conn, node, addr string) {
	toDialer := w.Link.writer(in, &w.Link.toClient)
	defer toDialer.Close()
	hello, from, err := readHello(in)
	if err != nil || !w.await(direction{from, node}) {
		return
	}
	out, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	go func() {
		toNode := w.Link.writer(out, &w.Link.toServer)
		defer toNode.Close() // nodes never half-close
		if _, err := toNode.Write(hello); err == nil {
			w.pump(in, toNode, direction{from, node})
		}
	}()
	w.pump(out, toDialer, direction{node, from})
}

// pump copies one direction until EOF, which a cut delays too. If the receiver has gone, pump
// discards the data. The sender must learn of that only through the opposite direction, which may
// be cut.
func (w *Network) pump(from io.Reader, to io.Writer, d direction) {
	buf := make([]byte, packetBytesMax)
	for taken := true; ; {
		n, err := from.Read(buf)
		if !w.await(d) || err != nil {
			return
		}
		w.count(d, n)
		if taken {
			_, failed := to.Write(buf[:n])
			taken = failed == nil
		}
	}
}

func (w *Network) count(d direction, n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.passed[d] += int64(n)
}

// Passed returns the bytes sent from one node to another, whichever of them dialed.
func (w *Network) Passed(from, to *Node) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.passed[direction{from.Name, to.Name}]
}

var errNoHello = errors.New("this is not how nodes begin to talk")

// readHello reads a dialing node's hello (replication/link) and extracts its name.
func readHello(r io.Reader) (raw []byte, from string, err error) {
	const fixed = 4 + 8 + 32 // bytes between the length field and the names
	raw = make([]byte, 6)
	if _, err = io.ReadFull(r, raw); err != nil {
		return nil, "", err
	}
	raw = append(raw, make([]byte, binary.BigEndian.Uint16(raw[4:]))...)
	if _, err = io.ReadFull(r, raw[6:]); err != nil {
		return nil, "", err
	}
	names := raw[min(6+fixed, len(raw)):]
	for range 2 { // the cluster's name, then the dialer's
		if len(names) == 0 || len(names) < 1+int(names[0]) {
			return nil, "", errNoHello
		}
		from = string(names[1 : 1+names[0]])
		names = names[1+names[0]:]
	}
	return raw, from, nil
}
