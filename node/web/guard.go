package web

import (
	"context"
	"crypto/tls"
	"log"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/millrace/millrace/budget"
)

const (
	// HeaderBytesMax bounds the memory that a request can take before its login. Normal
	// headers have a few hundred bytes.
	HeaderBytesMax = 64 << 10
	headerPatience = 10 * time.Second
	idlePatience   = 2 * time.Minute // between two requests, as long as browsers keep them
	// clientPatience is how long a client may take to send a body, and to read
	// part of an answer. Only a definitions file makes a body larger than 64 KiB.
	clientPatience = 30 * time.Second
	// One address gets at most 1/addressPart of the connections, so it can't crowd out the
	// others.
	addressPart = 2
)

// Guard bounds what clients of the HTTP ports take.
type Guard struct {
	most     int
	memory   *budget.Budget
	patience time.Duration

	mu          sync.Mutex // guards all below
	connections map[*connection]struct{}
	addresses   map[netip.Addr]int
}

// NewGuard returns a Guard with a limit on simultaneous connections.
func NewGuard(connections int, memory *budget.Budget) *Guard {
	return &Guard{
		most: connections, memory: memory, patience: clientPatience,
		connections: map[*connection]struct{}{}, addresses: map[netip.Addr]int{},
	}
}

// Server returns a server for listeners of Listen.
func (g *Guard) Server(handler http.Handler, errors *log.Logger) *http.Server {
	return &http.Server{
		Handler: g.watch(handler), ConnContext: remember, ErrorLog: errors,
		MaxHeaderBytes: HeaderBytesMax, ReadHeaderTimeout: headerPatience, IdleTimeout: idlePatience,
	}
}

// Listen wraps listeners so that their connections are counted. Add TLS on top of the
// result.
func (g *Guard) Listen(on []net.Listener) []net.Listener {
	guarded := make([]net.Listener, len(on))
	for i := range on {
		guarded[i] = &listener{on[i], g}
	}
	return guarded
}

type listener struct {
	net.Listener
	guard *Guard
}

func (l *listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.guard.admit(conn), nil
}

// admit registers a connection. At the limit it closes another one.
func (g *Guard) admit(conn net.Conn) *connection {
	c := &connection{Conn: conn, guard: g, address: addressOf(conn)}
	c.account = g.memory.Open(c.drop)
	c.patience = budget.NewPatience(conn, g.patience, c.account)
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
// there is room.
func (g *Guard) victimLocked(address netip.Addr) *connection {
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
	var victim *connection
	for c := range g.connections {
		if c.address == address && (victim == nil || c.before(victim)) {
			victim = c
		}
	}
	return victim
}

func (g *Guard) remove(c *connection) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.removeLocked(c)
}

func (g *Guard) removeLocked(c *connection) {
	if _, there := g.connections[c]; !there {
		return
	}
	delete(g.connections, c)
	if g.addresses[c.address]--; g.addresses[c.address] == 0 {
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
