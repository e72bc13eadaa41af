package link

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// Handler receives the events of the links. Its methods must not block, because they run on
// a reader, on a writer or inside Send.
type Handler interface {
	// Up announces that frames to and from the node pass from now on.
	Up(peer protocol.NodeID)
	// Down announces that the link broke. Its undelivered frames are lost.
	Down(peer protocol.NodeID, why error)
	// StreamDown announces that one stream's frames are dropped until StreamUp, because the
	// node reads them too slowly.
	StreamDown(peer protocol.NodeID, stream chunk.Incarnation)
	StreamUp(peer protocol.NodeID, stream chunk.Incarnation)
	// Admit checks a frame before its payload is read, usually with Judge. An error makes
	// the link skip the frame.
	Admit(peer protocol.NodeID, f *Frame) error
	// Buffer returns memory of exactly these lengths for a chunk, with one reference.
	Buffer(headBytes, dataBytes int) (head, data []byte, held Held)
	// Deliver passes on a frame. The handler owns its payload, but must not keep f.
	Deliver(peer protocol.NodeID, f *Frame)
	// Serve passes on a request. One node's requests arrive in the order sent.
	Serve(peer protocol.NodeID, r *Request)
}

// Config configures the links. Zero fields take their defaults.
type Config struct {
	// Connections is how many connections carry streams, 2 by default. One more carries
	// requests.
	Connections int
	// An idle connection sends a heartbeat every HeartbeatEvery, 250 ms by default. Silence
	// for HeartbeatTimeout, five heartbeats by default, breaks the link.
	HeartbeatEvery, HeartbeatTimeout time.Duration
	// WindowBytes bounds the bytes that a stream has sent and the peer has not processed.
	// It must be the same on all nodes. The default is 8 MiB.
	WindowBytes int
	// StreamQueueBytes (16 MiB) and StreamQueueFrames (16,384) bound one stream's queue to
	// a node. QueueBytes (64 MiB) bounds all queues of a connection. A stream that exceeds
	// a bound gets StreamDown.
	StreamQueueBytes, StreamQueueFrames, QueueBytes int
	// Requests (1024) and RequestBytes (64 MiB) bound the unanswered requests to one node.
	// They must be the same on all nodes.
	Requests, RequestBytes int
	// BackoffMin (50 ms) and BackoffMax (2 s) bound the pause between attempts to connect.
	BackoffMin, BackoffMax time.Duration
}

func (c *Config) setDefaults() {
	def(&c.Connections, 2)
	c.Connections = min(c.Connections, slotsMax-1)
	def(&c.HeartbeatEvery, 250*time.Millisecond)
	def(&c.HeartbeatTimeout, 5*c.HeartbeatEvery)
	def(&c.WindowBytes, 8<<20)
	def(&c.StreamQueueBytes, 16<<20)
	def(&c.StreamQueueFrames, 16384)
	def(&c.QueueBytes, 64<<20)
	def(&c.Requests, 1024)
	def(&c.RequestBytes, 64<<20)
	def(&c.BackoffMin, 50*time.Millisecond)
	def(&c.BackoffMax, 2*time.Second)
}

// slotsMax bounds the connections of a bundle, the set that forms the link to one node.
const slotsMax = 16

// Links are this node's links to all others.
type Links struct {
	mux     *Mux
	config  Config
	handler Handler
	ctx     context.Context
	stop    context.CancelFunc
	wg      sync.WaitGroup
	sent    atomic.Int64 // bytes
	refused atomic.Int64 // frames that Admit refused
	// suspended is read under a peer's lock before that peer gets a bundle, so Suspend misses none.
	suspended atomic.Bool

	mu     sync.RWMutex // guards the fields below
	peers  map[protocol.NodeID]*peer
	closed bool
}

// New makes the links of a mux; other nodes can connect from now on.
func New(mux *Mux, config Config, handler Handler) *Links {
	config.setDefaults()
	l := &Links{mux: mux, config: config, handler: handler, peers: map[protocol.NodeID]*peer{}}
	l.ctx, l.stop = context.WithCancel(context.Background())
	mux.mu.Lock()
	mux.links = l
	mux.mu.Unlock()
	return l
}

// Close breaks all links and returns when the handler will not be called again.
func (l *Links) Close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.stop()
	l.wg.Wait()
}

// Connect connects to a node, and reconnects whenever the link breaks.
func (l *Links) Connect(to protocol.NodeID) {
	if p := l.peer(to); p != nil {
		p.want(true)
	}
}

// Forget breaks the link to a node that is no longer a member.
func (l *Links) Forget(node protocol.NodeID) {
	if p := l.find(node); p != nil {
		p.want(false)
		p.breakLink(ErrStranger)
	}
}

// Suspend breaks all links and keeps them down, or lets them come up again. It does not block.
func (l *Links) Suspend(on bool) {
	l.suspended.Store(on)
	if on {
		l.breakAll(ErrClosed)
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, p := range l.peers {
		p.wake()
	}
}

func (l *Links) breakAll(why error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, p := range l.peers {
		p.breakLink(why)
	}
}

// Suspended reports whether Suspend keeps the links down.
func (l *Links) Suspended() bool { return l.suspended.Load() }

// Send queues a frame without blocking, and retains its chunk until it is written. While
// the link is down, Send drops the frame.
func (l *Links) Send(to protocol.NodeID, f *Frame) {
	p := l.find(to)
	if p == nil {
		return
	}
	if b := p.up.Load(); b != nil {
		b.connOf(f.Stream).send(f)
	}
}

// Connected reports whether frames to a node pass now.
func (l *Links) Connected(node protocol.NodeID) bool {
	p := l.find(node)
	return p != nil && p.up.Load() != nil
}

// Stats holds two counters since the start and two current values.
type Stats struct {
	SentBytes     int64
	RefusedFrames int64 // frames that Admit refused
	// Connected counts the links that are up. WaitingBytes is the size of all their queues.
	Connected    int
	WaitingBytes int64
}

// Stats returns the current statistics.
func (l *Links) Stats() Stats {
	s := Stats{SentBytes: l.sent.Load(), RefusedFrames: l.refused.Load()}
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, p := range l.peers {
		b := p.up.Load()
		if b == nil {
			continue
		}
		s.Connected++
		for _, c := range b.conns {
			c.mu.Lock()
			s.WaitingBytes += int64(c.queue.bytes)
			c.mu.Unlock()
		}
	}
	return s
}

func (l *Links) find(node protocol.NodeID) *peer {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.peers[node]
}

// peer finds or creates a peer. It returns nil after Close, and for this node itself.
func (l *Links) peer(node protocol.NodeID) *peer {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || node == l.mux.config.Node {
		return nil
	}
	p := l.peers[node]
	if p == nil {
		p = &peer{links: l, node: node, kick: make(chan struct{}, 1)}
		l.peers[node] = p
		l.wg.Go(p.run)
	}
	return p
}

// admit accepts or refuses a connection from an authenticated node. The caller passes the
// connection to join after it has sent the handshake's last message.
func (l *Links) admit(h *hello) (bundle uint64, join func(*peerConn), err error) {
	if l == nil {
		return 0, nil, ErrClosed
	}
	p := l.peer(h.from)
	if p == nil {
		return 0, nil, ErrClosed
	}
	b, err := p.admit(h)
	if err != nil {
		return 0, nil, err
	}
	return b.id, b.join, nil
}
