package link

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	mathrand "math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/replication/protocol"
)

// peer is another node. It has at most one bundle of connections, which either side may
// dial. If both dial at once, the node with the lower name wins: it refuses the incoming
// connection, and the other node cancels its own attempt.
type peer struct {
	links *Links
	node  protocol.NodeID
	kick  chan struct{} // signals a change of the fields below
	up    atomic.Pointer[bundle]

	mu     sync.Mutex // guards the fields below
	wanted bool
	// bundle is the one that is up or being put together.
	bundle *bundle
	// cancelDial is set during the handshake of a connection that this node has dialed.
	cancelDial context.CancelFunc
}

func (p *peer) want(yes bool) {
	p.mu.Lock()
	changed := p.wanted != yes
	p.wanted = yes
	p.mu.Unlock()
	if changed {
		p.wake()
	}
}

func (p *peer) wake() {
	select {
	case p.kick <- struct{}{}:
	default:
	}
}

func (p *peer) breakLink(err error) {
	p.mu.Lock()
	b := p.bundle
	p.mu.Unlock()
	if b != nil {
		b.fail(err)
	}
}

// run serves each bundle until it breaks, and dials a new one while the peer is wanted.
func (p *peer) run() {
	backoff := time.Duration(0)
	for p.links.ctx.Err() == nil {
		p.mu.Lock()
		b := p.bundle
		wanted := p.wanted
		p.mu.Unlock()
		switch {
		case b != nil:
			if b.live() {
				backoff = 0
			}
			p.mu.Lock()
			p.bundle = nil
			p.mu.Unlock()
		case !wanted, p.links.Suspended():
			p.rest(-1)
		default:
			if backoff > 0 && p.rest(backoff/2+mathrand.N(backoff/2)) {
				continue // the peer has dialed, or is no longer wanted
			}
			backoff = min(max(2*backoff, p.links.config.BackoffMin), p.links.config.BackoffMax)
			p.dial()
		}
	}
	p.breakLink(ErrClosed)
	p.mu.Lock()
	b := p.bundle
	p.mu.Unlock()
	if b != nil {
		b.live()
	}
}

// rest waits for d, or indefinitely if d is negative. It returns true if it was woken
// early.
func (p *peer) rest(d time.Duration) bool {
	var after <-chan time.Time
	if d >= 0 {
		t := time.NewTimer(d)
		defer t.Stop()
		after = t.C
	}
	select {
	case <-after:
		return false
	case <-p.kick:
	case <-p.links.ctx.Done():
	}
	return true
}

// dial connects a whole bundle. run retries after a failure.
func (p *peer) dial() {
	ctx, cancel := context.WithCancel(p.links.ctx)
	defer cancel()
	slots := byte(p.links.config.Connections + 1)
	h := hello{purpose: PurposeLink, slots: slots, to: p.node}
	first, err := p.links.mux.dial(ctx, h, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.cancelDial = cancel
		// The peer's dial was admitted while this one was connecting. If this one went on, the peer could
		// give up its own for it, and each node would wait for the rest of a bundle that nobody dials.
		if p.bundle != nil {
			cancel()
		}
	})
	p.mu.Lock()
	p.cancelDial = nil
	if err != nil || p.bundle != nil || p.links.Suspended() || p.outdated(&first.hello) {
		p.mu.Unlock()
		if err == nil {
			_ = first.Close()
		}
		return
	}
	b := newBundle(p, first.bundle, int(slots))
	p.bundle = b
	p.mu.Unlock()
	b.join(first)
	h.bundle = first.bundle
	for h.slot = 1; h.slot < slots; h.slot++ {
		c, err := p.links.mux.dial(ctx, h, func() {})
		if err != nil {
			b.fail(err)
			return
		}
		b.join(c)
	}
}

// outdated reports whether this node's cluster id has changed during the handshake. Such a change
// breaks all existing bundles. The caller holds the lock from this check until the peer has its
// bundle, so no bundle of the old cluster escapes both.
func (p *peer) outdated(h *hello) bool { return h.cluster != p.links.mux.belongs() }

// admit decides on a connection that the peer dialed.
func (p *peer) admit(h *hello) (*bundle, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	self := p.links.mux.config.Node
	b := p.bundle
	switch {
	case p.links.Suspended():
		return nil, ErrBusy
	case p.outdated(h):
		return nil, ErrCluster
	case h.slot > 0:
		if b == nil || b.dialed || b.id != h.bundle || int(h.slots) != len(b.conns) {
			return nil, ErrBusy
		}
		return b, nil
	case h.bundle != 0 || h.slots < 2:
		return nil, ErrHandshake
	case b != nil:
		b.checkAlive()
		return nil, ErrBusy
	case p.cancelDial != nil && self < p.node:
		return nil, ErrBusy
	case p.cancelDial != nil:
		p.cancelDial()
	}
	var id [8]byte
	_, _ = rand.Read(id[:])
	b = newBundle(p, binary.BigEndian.Uint64(id[:])|1, int(h.slots))
	b.dialed = false
	p.bundle = b
	p.wake()
	return b, nil
}
