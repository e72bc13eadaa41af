package link

import (
	"sync"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
)

// bundle is the set of connections that form one link. It is up when all are connected, and
// ends as soon as one breaks.
type bundle struct {
	peer   *peer
	id     uint64 // not 0
	dialed bool   // this node dialed, not the peer
	full   chan struct{}
	broken chan struct{}

	mu    sync.Mutex // guards the fields below
	conns []*conn    // by slot; the last carries requests
	count int
	err   error
}

func newBundle(p *peer, id uint64, slots int) *bundle {
	return &bundle{
		peer: p, id: id, dialed: true, conns: make([]*conn, slots),
		full: make(chan struct{}), broken: make(chan struct{}),
	}
}

// join adds a connection. nil stands for one whose handshake failed.
func (b *bundle) join(c *peerConn) {
	if c == nil {
		b.fail(ErrUnreachable)
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	slot := int(c.hello.slot)
	if b.err != nil || b.conns[slot] != nil {
		_ = c.Close()
		return
	}
	b.conns[slot] = newConn(b, c, slot == len(b.conns)-1)
	b.count++
	if b.count == len(b.conns) {
		close(b.full)
	}
}

// fail breaks the bundle; the first reason counts.
func (b *bundle) fail(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err != nil {
		return
	}
	b.err = err
	close(b.broken)
	for _, c := range b.conns {
		if c != nil {
			_ = c.from.Close()
		}
	}
}

// live waits for all connections and runs them until the bundle breaks. It returns false if
// the bundle never came up.
func (b *bundle) live() bool {
	timeout := time.NewTimer(b.peer.links.mux.config.HandshakeTimeout)
	defer timeout.Stop()
	select {
	case <-b.full:
	case <-b.broken:
		return false
	case <-timeout.C:
		b.fail(ErrTimeout)
		return false
	case <-b.peer.links.ctx.Done():
		b.fail(ErrClosed)
		return false
	}
	var wg sync.WaitGroup
	handler := b.peer.links.handler
	b.peer.up.Store(b)
	handler.Up(b.peer.node)
	for _, c := range b.conns {
		wg.Go(func() { b.fail(c.read()) })
		wg.Go(func() { b.fail(c.write()) })
	}
	select {
	case <-b.broken:
	case <-b.peer.links.ctx.Done():
		b.fail(ErrClosed)
	}
	wg.Wait()
	b.peer.up.Store(nil)
	for _, c := range b.conns {
		c.shut(b.err)
	}
	handler.Down(b.peer.node, b.err)
	return true
}

// checkAlive is called when the peer dials although a bundle exists, which suggests that
// the peer has lost its end. It breaks the bundle if that has gone silent.
func (b *bundle) checkAlive() {
	select {
	case <-b.full:
	default:
		if !b.dialed {
			go b.fail(ErrBusy) // the peer has abandoned this incomplete bundle
		}
		return
	}
	since := time.Now().Add(-2 * b.peer.links.config.HeartbeatEvery).UnixNano()
	for _, c := range b.conns {
		if c.heard.Load() < since {
			go b.fail(ErrUnreachable) // the caller holds the peer's lock
			return
		}
	}
}

// connOf is the connection of a stream.
func (b *bundle) connOf(s chunk.Incarnation) *conn {
	return b.conns[uint64(s)%uint64(len(b.conns)-1)]
}

// requests is the connection of requests.
func (b *bundle) requests() *conn { return b.conns[len(b.conns)-1] }
