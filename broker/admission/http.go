package admission

import (
	"context"
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"
)

// This file bounds who may keep the HTTP ports busy, and for how long.
//
// All HTTP ports of a node share one HTTPGuard. It bounds the number of connections and the time
// that a client may keep the node waiting. It charges unread answers to the node's memory
// budget. It doesn't limit the time to produce an answer, because a profile, a verification
// or a forwarded call may take long.
//
// A new connection is always accepted, so health checks get through. At the limit, the HTTPGuard
// closes the connection that has kept the node waiting longest.

const (
	// HeaderBytesMax bounds the memory that a request can take before its login. Normal
	// headers have a few hundred bytes.
	HeaderBytesMax = 64 << 10
	headerTimeout  = 10 * time.Second
	idleTimeout    = 2 * time.Minute // between two requests, as long as browsers keep them
	// clientTimeout is how long a client may take to send bodyStepBytes of a body, and to read
	// part of an answer. Only definitions and restores have larger bodies.
	clientTimeout = 30 * time.Second
	bodyStepBytes = 64 << 10
	// One address gets at most 1/addressPart of the connections, so it can't crowd out the
	// others.
	addressPart = 2
)

// A HeaderSkipper discards the header that a load balancer sends before HTTP or TLS, if there is one.
type HeaderSkipper func(net.Conn) (rest io.Reader, found bool, err error)

// HTTPGuard bounds what clients of the HTTP ports take.
type HTTPGuard struct {
	// SkipHeader may be set before Listen.
	SkipHeader HeaderSkipper

	most    int
	memory  *Budget
	timeout time.Duration

	mu          sync.Mutex // guards all below
	connections map[*httpConnection]struct{}
	addresses   map[netip.Addr]int
}

// NewHTTPGuard returns an HTTPGuard with a limit on simultaneous connections.
func NewHTTPGuard(connections int, memory *Budget) *HTTPGuard {
	return &HTTPGuard{
		SkipHeader: func(conn net.Conn) (io.Reader, bool, error) { return conn, false, nil },
		most:       connections, memory: memory, timeout: clientTimeout,
		connections: map[*httpConnection]struct{}{}, addresses: map[netip.Addr]int{},
	}
}

// Server returns a server for listeners of Listen.
func (g *HTTPGuard) Server(handler http.Handler, errors *log.Logger) *http.Server {
	return &http.Server{
		Handler: g.watch(handler), ConnContext: remember, ErrorLog: errors,
		MaxHeaderBytes: HeaderBytesMax, ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout,
	}
}

// Listen wraps listeners so that their connections are counted. Add TLS on top of the
// result.
func (g *HTTPGuard) Listen(on []net.Listener) []net.Listener {
	guarded := make([]net.Listener, len(on))
	for i := range on {
		guarded[i] = &httpListener{on[i], g}
	}
	return guarded
}

type httpListener struct {
	net.Listener
	guard *HTTPGuard
}

func (l *httpListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.guard.admit(conn), nil
}

// admit registers a connection. At the limit it closes another one.
func (g *HTTPGuard) admit(conn net.Conn) *httpConnection {
	c := &httpConnection{Conn: conn, guard: g, address: addressOf(conn)}
	c.account = g.memory.Open(c.drop)
	c.timeout = NewSendTimeout(conn, g.timeout, c.account)
	c.waits.Store(time.Now().UnixNano())
	g.mu.Lock()
	victim := g.victimLocked(c.address)
	if victim != nil {
		g.removeLocked(victim)
	}
	g.connections[c] = struct{}{}
	g.addresses[c.address]++
	g.mu.Unlock()
	if victim != nil {
		victim.drop()
	}
	return c
}

// victimLocked returns the connection to close for a new one from an address, or nil if
// no limit is reached.
func (g *HTTPGuard) victimLocked(address netip.Addr) *httpConnection {
	switch {
	case g.addresses[address] >= max(g.most/addressPart, 1):
	case len(g.connections) >= g.most:
		for other, count := range g.addresses {
			if count > g.addresses[address] {
				address = other
			}
		}
	default:
		return nil
	}
	var victim *httpConnection
	for c := range g.connections {
		if c.address == address && (victim == nil || c.before(victim)) {
			victim = c
		}
	}
	return victim
}

func (g *HTTPGuard) remove(c *httpConnection) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.removeLocked(c)
}

func (g *HTTPGuard) removeLocked(c *httpConnection) {
	if _, there := g.connections[c]; !there {
		return
	}
	delete(g.connections, c)
	g.addresses[c.address]--
	if g.addresses[c.address] == 0 {
		delete(g.addresses, c.address)
	}
}

// addressOf returns the key under which a connection is counted. For IPv6 that is the /64,
// because one host can use any address in it.
func addressOf(conn net.Conn) netip.Addr {
	tcp, ok := conn.RemoteAddr().(*net.TCPAddr)
	if !ok {
		return netip.Addr{}
	}
	address := tcp.AddrPort().Addr().Unmap().WithZone("")
	if address.Is6() && !address.IsLoopback() {
		if prefix, err := address.Prefix(64); err == nil {
			return prefix.Addr()
		}
	}
	return address
}

type connectionKey struct{}

// remember lets requests find their connection.
func remember(ctx context.Context, conn net.Conn) context.Context {
	if over, ok := conn.(*tls.Conn); ok {
		conn = over.NetConn()
	}
	return context.WithValue(ctx, connectionKey{}, conn)
}
