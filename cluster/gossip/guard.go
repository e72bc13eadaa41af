package gossip

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// guard stands between the network and memberlist, which trusts everybody with the key. An
// empty message, or one with wrong padding, makes memberlist panic in a goroutine of its own,
// which ends the process. The guard sees both from the bytes outside of the encryption, so it
// needs no key.
//
//	244 | n | label, n bytes | version | nonce | text | tag              a packet
//	244 | n | label, n bytes | 10 | length | version | nonce | text | tag   a stream
//	                                4 bytes   1         12     ≥ 1    16
type guard struct {
	Port
	network Network
	// When life ends, all connections that memberlist dialed are closed. Otherwise an
	// unreachable machine would delay the node's stop for seconds.
	life    context.Context
	packets chan *memberlist.Packet
	streams chan net.Conn
	done    chan struct{} // closed by Shutdown, once nothing comes in any more
	log     *log.Logger

	mu   sync.Mutex     // guards open
	open []*guardedConn // the oldest first
}

const (
	// StreamsMax bounds the open incoming connections; the oldest one is closed first.
	// Together with streamBytesMax it bounds the memory that a stranger who knows the
	// label can occupy.
	StreamsMax = 64
	// streamBytesMax bounds a stream's message: a member takes less than 1 KiB.
	streamBytesMax = 1 << 20

	labelled  = 244
	encrypted = 10
	// sealVersion is the encryption version without padding, which all nodes write.
	sealVersion = 1
	// sealBytesMin is the size of an encrypted message with one byte of text.
	sealBytesMin = 1 + 12 + 1 + 16
)

var errMalformed = errors.New("no Millrace node sends such a message")

// newGuard guards a port of the network. It dials until life ends.
func newGuard(life context.Context, network Network, port Port, lines *log.Logger) *guard {
	g := &guard{
		Port: port, network: network, life: life, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
		done: make(chan struct{}), log: lines,
	}
	go g.run()
	return g
}

// PacketCh and StreamCh give memberlist the checked input.
func (g *guard) PacketCh() <-chan *memberlist.Packet { return g.packets }
func (g *guard) StreamCh() <-chan net.Conn           { return g.streams }

// DialTimeout and DialAddressTimeout open memberlist's outgoing connections.
func (g *guard) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(g.life, timeout)
	defer cancel()
	conn, err := g.network.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return &dialedConn{conn, context.AfterFunc(g.life, func() { _ = conn.Close() })}, nil
}

func (g *guard) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return g.DialTimeout(a.Addr, timeout)
}

// dialedConn is a connection that is closed when the guard's life ends.
type dialedConn struct {
	net.Conn
	release func() bool
}

func (d *dialedConn) Close() error {
	d.release()
	return d.Conn.Close()
}

// Shutdown closes the listeners first, because they block until run takes their input.
func (g *guard) Shutdown() error {
	err := g.Port.Shutdown()
	close(g.done)
	return err
}

func (g *guard) run() {
	for {
		select {
		case p := <-g.Port.PacketCh():
			if err := checkPacket(p.Buf); err != nil {
				g.log.Printf("[ERR] memberlist: packet refused: %v from=%s", err, p.From)
				continue
			}
			select {
			case g.packets <- p:
			case <-g.done:
			}
		case c := <-g.Port.StreamCh():
			select {
			case g.streams <- g.accept(c):
			case <-g.done:
				_ = c.Close()
			}
		case <-g.done:
			return
		}
	}
}

// checkPacket tells whether memberlist may see a packet.
func checkPacket(b []byte) error {
	if len(b) < 2 || b[0] != labelled || len(b) < 2+int(b[1]) {
		return fmt.Errorf("no label: %w", errMalformed)
	}
	sealed := b[2+int(b[1]):]
	if len(sealed) == 0 {
		return fmt.Errorf("nothing behind the label: %w", errMalformed)
	}
	return checkSeal(sealed[0], len(sealed))
}

func checkSeal(version byte, length int) error {
	switch {
	case version != sealVersion:
		return fmt.Errorf("encryption %d: %w", version, errMalformed)
	case length < sealBytesMin:
		return fmt.Errorf("%d encrypted bytes: %w", length, errMalformed)
	}
	return nil
}

// guardedConn is an incoming connection whose head is checked before memberlist sees it.
// Memberlist sets the deadline.
type guardedConn struct {
	net.Conn
	guard *guard
	head  []byte // checked, and not yet read
	seen  bool
}

// accept registers a connection, and closes the oldest one if there are too many.
func (g *guard) accept(c net.Conn) *guardedConn {
	v := &guardedConn{Conn: c, guard: g}
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.open) == StreamsMax {
		_ = g.open[0].Conn.Close() // its reader then closes it for good
		g.open = g.open[1:]
	}
	g.open = append(g.open, v)
	return v
}

// Close closes the connection and frees its slot.
func (v *guardedConn) Close() error {
	v.guard.mu.Lock()
	for i, o := range v.guard.open {
		if o == v {
			v.guard.open = append(v.guard.open[:i:i], v.guard.open[i+1:]...)
			break
		}
	}
	v.guard.mu.Unlock()
	return v.Conn.Close()
}

// Read is called by one goroutine.
func (v *guardedConn) Read(p []byte) (int, error) {
	if !v.seen {
		v.seen = true
		if err := v.checkHead(); err != nil {
			return 0, err
		}
	}
	if len(v.head) > 0 {
		n := copy(p, v.head)
		v.head = v.head[n:]
		return n, nil
	}
	return v.Conn.Read(p)
}

// checkHead reads the head, up to the version.
func (v *guardedConn) checkHead() error {
	var start [2]byte
	if _, err := io.ReadFull(v.Conn, start[:]); err != nil {
		return err
	}
	if start[0] != labelled {
		return fmt.Errorf("no label: %w", errMalformed)
	}
	const behind = 1 + 4 + 1 // type, length, version
	head := make([]byte, len(start)+int(start[1])+behind)
	copy(head, start[:])
	if _, err := io.ReadFull(v.Conn, head[len(start):]); err != nil {
		return err
	}
	at := head[len(head)-behind:]
	length := binary.BigEndian.Uint32(at[1:])
	switch {
	case at[0] != encrypted:
		return fmt.Errorf("message %d outside of encryption: %w", at[0], errMalformed)
	case length > streamBytesMax:
		return fmt.Errorf("%d encrypted bytes: %w", length, errMalformed)
	}
	if err := checkSeal(at[5], int(length)); err != nil {
		return err
	}
	v.head = head
	return nil
}
