package mirror

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/wire"
)

// The schemes of RabbitMQ's stream port.
const (
	RabbitScheme    = "rabbitmq-stream"
	RabbitTLSScheme = "rabbitmq-stream+tls"
)

const (
	dialTimeout = 10 * time.Second
	// usersMax bounds the streams of one connection. Each needs two of its 256 subscriptions.
	usersMax = 100
	// dialsPerAddress lets a load balancer lead to each node in turn.
	dialsPerAddress = 3
)

// pool shares connections to RabbitMQ among the streams of a feed. It reads only from a stream's
// leader, because a replica may lag without knowing it.
type pool struct {
	config client.Config
	addrs  []string
	memory *memory

	dialing chan struct{} // held while a connection is looked for, so that streams share the result
	// dialing also guards the last failed search.
	failure    error
	failedAddr string
	failedAt   time.Time

	mu    sync.Mutex // guards users
	users map[*client.Conn]int
}

func newPool(f *catalog.Feed, settings *tls.Config, memory *memory) (*pool, error) {
	p := &pool{memory: memory, dialing: make(chan struct{}, 1), users: map[*client.Conn]int{}, config: client.Config{
		User: f.Source.User, Password: f.Source.Password, VirtualHost: f.Source.VHost, Name: "millrace mirror " + f.Name,
		Heartbeat: 10 * time.Second, Timeout: sourceTimeout,
	}}
	for i, address := range f.Source.Rabbit {
		u, err := parseURL(address, RabbitScheme, RabbitTLSScheme)
		if err != nil {
			return nil, err
		}
		port, secure := "5552", u.Scheme == RabbitTLSScheme
		switch {
		case i > 0 && secure != (p.config.TLS != nil):
			return nil, fmt.Errorf("%w: the addresses of the stream port must all use TLS, or none", catalog.ErrBadArgument)
		case u.Path != "" && u.Path != "/":
			return nil, fmt.Errorf("%w: an address of the stream port takes no virtual host; name that separately", catalog.ErrBadArgument)
		case secure:
			port, p.config.TLS = "5551", settings
		}
		p.addrs = append(p.addrs, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port)))
	}
	return p, nil
}

// leader returns a connection to the leader of a stream. The caller must release it.
func (p *pool) leader(ctx context.Context, stream string) (*client.Conn, error) {
	entry, err := p.connect(ctx, "")
	if err != nil {
		return nil, sourceFailed(err)
	}
	defer p.release(entry)
	addr, err := entry.Leader(ctx, stream)
	if err != nil {
		return nil, p.failed(entry, err)
	}
	conn, err := p.connect(ctx, addr)
	if err != nil {
		return nil, sourceFailed(fmt.Errorf("the stream's leader is %s: %w", addr, err))
	}
	return conn, nil
}

// failed classifies the error of a request. A connection that has not answered is closed, because
// it may be stuck, and its subscription ids are uncertain.
func (p *pool) failed(conn *client.Conn, err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		conn.Abort()
	}
	if client.Code(err) == wire.CodeStreamDoesNotExist {
		return errMissing
	}
	return sourceFailed(err)
}

// connect returns a connection to the node that advertises addr, or to any node if addr is empty.
func (p *pool) connect(ctx context.Context, addr string) (conn *client.Conn, err error) {
	if conn := p.share(addr); conn != nil {
		return conn, nil
	}
	asked := time.Now().Add(-retryMin / 2)
	select {
	case p.dialing <- struct{}{}:
		defer func() { <-p.dialing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if conn := p.share(addr); conn != nil {
		return conn, nil
	}
	if p.failedAt.After(asked) && p.failedAddr == addr {
		return nil, p.failure // many streams must not all try in turn
	}
	if conn, err = p.search(ctx, addr); err != nil {
		p.failure, p.failedAt, p.failedAddr = err, time.Now(), addr
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.users[conn] = 1
	return conn, nil
}

// search tries the feed's addresses before the advertised one, which may not work from here.
func (p *pool) search(ctx context.Context, addr string) (_ *client.Conn, failure error) {
	tries := p.addrs
	if addr != "" && !slices.Contains(p.addrs, addr) {
		tries = append(slices.Repeat(p.addrs, dialsPerAddress), addr)
	} else if addr != "" {
		tries = append([]string{addr}, p.addrs...)
	}
	failed := map[string]bool{}
	for _, at := range tries {
		if failed[at] {
			continue
		}
		conn, err := p.dial(ctx, at)
		if err == nil && (addr == "" || conn.Server.AdvertisedAddr == addr) {
			return conn, nil
		}
		if failed[at] = err != nil; err == nil {
			err = fmt.Errorf("%s leads to the node %s", at, conn.Server.AdvertisedAddr)
			_ = conn.Close() // it is of no use
		}
		failure = err
	}
	return nil, failure
}

func (p *pool) dial(ctx context.Context, addr string) (*client.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	config := p.config
	config.Addr = addr
	conn, err := client.Dial(ctx, config)
	if err == nil && conn.Server.Properties["product"] == "Millrace" { // it would send no offsets and sequences
		conn.Abort()
		return nil, fmt.Errorf("%s is Millrace, which a feed reads through its HTTP API alone", addr)
	}
	return conn, err
}

// share returns an open connection with room, or nil.
func (p *pool) share(addr string) *client.Conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	for conn, users := range p.users {
		if conn.Err() == nil && (addr == "" || conn.Server.AdvertisedAddr == addr && users < usersMax) {
			p.users[conn]++
			return conn
		}
	}
	return nil
}

// abort ends all connections, and so all waits for a source that hangs.
func (p *pool) abort() {
	p.mu.Lock()
	conns := slices.Collect(maps.Keys(p.users))
	p.mu.Unlock()
	for _, conn := range conns {
		conn.Abort()
	}
}

// release closes a connection with its last user.
func (p *pool) release(conn *client.Conn) {
	p.mu.Lock()
	p.users[conn]--
	unused := p.users[conn] == 0
	if unused {
		delete(p.users, conn)
	}
	p.mu.Unlock()
	if unused {
		defer time.AfterFunc(time.Second, conn.Abort).Stop()
		_ = conn.Close() // RabbitMQ only logs a warning without it
	}
}
