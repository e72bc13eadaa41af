package node

import (
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/internal/wait"
)

// A node that is cut off, removed or stalled accepts each connection and closes it at once. That is not enough for
// Kafka's clients. franz-go keeps a group's coordinator until a dial fails, so its commits would go to such a node for
// minutes, beside a healthy quorum. So the Kafka ports stop listening meanwhile, and are only reserved.

// pauseCheckEvery is about a client's first backoff.
const pauseCheckEvery = 250 * time.Millisecond

// pausedWithoutService returns ports that listen only while the node can serve Kafka's clients.
func (n *Node) pausedWithoutService(ports []ReservedPort) (list []ReservedPort) {
	paused := func() bool { return n.broker.Suspended() != 0 || n.broker.Obstacles().Stale }
	for _, p := range ports {
		list = append(list, pausingPort{ReservedPort: p, sockets: n.sockets, paused: paused, log: n.log})
	}
	return list
}

// pausingPort is a port whose listener refuses connections while paused returns true.
type pausingPort struct {
	ReservedPort
	sockets Sockets
	paused  func() bool
	log     hclog.Logger
}

func (p pausingPort) Listen() (net.Listener, error) {
	open, err := p.ReservedPort.Listen()
	if err != nil {
		return nil, err
	}
	l := &pausingListener{addr: p.Addr(), sockets: p.sockets, open: open, resumed: make(chan struct{}, 1), closed: make(chan struct{})}
	go p.watch(l)
	return l, nil
}

// watch tries again after a failure, because another process may have taken the port between two sockets.
func (p pausingPort) watch(l *pausingListener) {
	ticker := time.NewTicker(pauseCheckEvery)
	defer ticker.Stop()
	for failed := false; ; {
		select {
		case <-l.closed:
			return
		case <-ticker.C:
		}
		err := l.setPaused(p.paused())
		if err != nil && !failed {
			p.log.Warn("the Kafka port can't be taken again: the node keeps trying", "error", err)
		}
		failed = err != nil
	}
}

// pausingListener is one listener to the broker, but has a new socket after each pause.
type pausingListener struct {
	addr            net.Addr
	sockets         Sockets
	resumed, closed chan struct{}

	mu       sync.Mutex   // guards all below
	open     net.Listener // nil during a pause
	reserved ReservedPort // nil outside of one
	isClosed bool
}

func (l *pausingListener) setPaused(paused bool) (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if paused && l.open != nil {
		_ = l.open.Close() // Reserve fails if the socket is still there
		l.open = nil
	}
	if l.isClosed || l.open != nil {
		return nil
	}
	if l.reserved == nil {
		l.reserved, err = l.sockets.Reserve("tcp", l.addr.String())
	}
	if paused || err != nil {
		return err
	}
	l.open, err = l.reserved.Listen()
	l.reserved = nil
	wait.Signal(l.resumed)
	return err
}

func (l *pausingListener) current() net.Listener {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.open
}

// Accept waits through pauses.
func (l *pausingListener) Accept() (net.Conn, error) {
	for {
		if open := l.current(); open != nil {
			if conn, err := open.Accept(); err == nil || l.current() == open {
				return conn, err
			}
		}
		select {
		case <-l.resumed:
		case <-l.closed:
			return nil, net.ErrClosed
		}
	}
}

func (l *pausingListener) Addr() net.Addr { return l.addr }

func (l *pausingListener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isClosed {
		return net.ErrClosed
	}
	l.isClosed = true
	close(l.closed)
	switch {
	case l.open != nil:
		return l.open.Close()
	case l.reserved != nil:
		return l.reserved.Close()
	}
	return nil
}
