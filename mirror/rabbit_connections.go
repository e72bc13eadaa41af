package mirror

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// The schemes of RabbitMQ's stream port.
const (
	RabbitScheme    = "rabbitmq-stream"
	RabbitTLSScheme = "rabbitmq-stream+tls"
)

const (
	// connectionLabel begins the name of a feed's connections.
	connectionLabel = "millrace mirror"
	dialTimeout     = 10 * time.Second
	// usersMax bounds the streams of one connection. Each needs two of its 256 subscriptions.
	usersMax = 100
	// dialsPerAddress lets a load balancer lead to each node in turn.
	dialsPerAddress = 3
	// idleFor is how long an unused connection stays open. It is worth keeping, because finding out which node a new
	// connection leads to can take seconds.
	idleFor = 20 * time.Second
	// The pool sends a request on a connection that has been silent for probeAfter, and closes the connection after
	// frozenAfter. It does not use a short heartbeat for this, because RabbitMQ would then close connections that
	// seem silent only because RabbitMQ itself is busy.
	probeAfter  = 2 * time.Second
	frozenAfter = 5 * time.Second
	// A request waits for as long as its connection receives progressBytes in each sourceTimeout, which is far more than
	// heartbeats and probes bring. requestTimeoutMax ends a request that a busy source never answers.
	progressBytes     = 16 << 10
	requestTimeoutMax = time.Hour
)

var errNoRead = errors.New("the feed's user may not read there; give it the read permission")

// pool shares connections to one virtual host of RabbitMQ among the streams of a feed. It looks for a
// stream's leader, because a replica may lag without knowing it (rabbit_leaders.go).
type pool struct {
	config client.Config
	addrs  []string
	memory *memory
	// ask calls the management API.
	ask func(ctx context.Context, path string, into any) error
	// misnamed means that nodes advertise other addresses to a connection than for a stream. RabbitMQ did
	// that with advertised_tls_host until August 2025.
	misnamed atomic.Bool

	dialing chan struct{} // held while a connection is looked for, so that streams share the result
	// dialing also guards the last failed search, and the nodes that were not found.
	failure    error
	failedAddr string
	failedAt   time.Time
	missed     map[string]time.Time

	mu    sync.Mutex // guards the fields below
	conns map[*client.Conn]*pooledConn
	// misledAt is when a node last lacked a stream although it advertised the address of its leader.
	misledAt time.Time
}

// pooledConn is what the pool knows about a connection.
type pooledConn struct {
	name      string // unique, so that the management API can tell its node
	node      string // RabbitMQ's name for the connection's node, or ""
	lane      lane
	users     int
	idleSince time.Time
}

// A lane is a class of connections. Lanes separate streams that could break each other's
// connections. RabbitMQ closes the whole connection if it can't read one stream.
type lane int

const (
	copying lane = iota
	looking      // at the beginning of a stream that may have no mirror yet
	alone        // for a stream that has lost a connection without any progress
)

// connRequest describes the connection that a caller needs. An empty address or node matches any.
type connRequest struct {
	addr, node string
	lane       lane
}

func newPool(f *catalog.Feed, vhost string, settings *tls.Config, memory *memory) (*pool, error) {
	p := &pool{memory: memory, dialing: make(chan struct{}, 1), missed: map[string]time.Time{}, conns: map[*client.Conn]*pooledConn{}, config: client.Config{
		User: f.Source.User, Password: f.Source.Password, VirtualHost: vhost, Name: connectionLabel + " " + f.Name,
		Heartbeat: 10 * time.Second, Timeout: sourceTimeout,
	}}
	for i, address := range f.Source.Rabbit {
		u, err := parseURL(address, RabbitScheme, RabbitTLSScheme)
		if err != nil {
			return nil, err
		}
		port := "5552"
		secure := u.Scheme == RabbitTLSScheme
		switch {
		case i > 0 && secure != (p.config.TLS != nil):
			return nil, fmt.Errorf("%w: the addresses of the stream port must all use TLS, or none", catalog.ErrBadArgument)
		case u.Path != "" && u.Path != "/":
			return nil, fmt.Errorf("%w: an address of the stream port takes no virtual host; name that separately", catalog.ErrBadArgument)
		case secure:
			port = "5551"
			p.config.TLS = settings
		}
		p.addrs = append(p.addrs, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port)))
	}
	return p, nil
}

// whileReceiving runs a request, and times it out only if the connection is idle. RabbitMQ's answer queues behind
// the chunks in flight, which can take minutes on a slow link.
func whileReceiving[T any](ctx context.Context, conn *client.Conn, request func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeoutMax) // replaces the connection's own timeout
	defer cancel()
	before := conn.Received()
	ctx, stop := wait.WithIdleTimeout(ctx, sourceTimeout, errUnanswered, func() uint64 { return (conn.Received() - before) / progressBytes })
	defer stop()
	answer, err := request(ctx)
	if err != nil && errors.Is(context.Cause(ctx), errUnanswered) {
		err = errUnanswered
	}
	return answer, err
}

var errUnanswered = fmt.Errorf("no answer for %v: %w", sourceTimeout, context.DeadlineExceeded)

// failed classifies the error of a request. A connection that has not answered is closed, because
// it may be stuck, and its subscription ids are uncertain.
func (p *pool) failed(conn *client.Conn, err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		conn.Abort()
	}
	switch client.Code(err) {
	case wire.CodeStreamDoesNotExist:
		return errMissing
	case wire.CodeStreamNotAvailable:
		p.mu.Lock()
		p.misledAt = time.Now()
		p.mu.Unlock()
	}
	return rabbitFailed(err)
}

// rabbitFailed marks an error of RabbitMQ's stream port as a failure of the source. If access was refused, it adds
// advice on the read permission.
func rabbitFailed(err error) error {
	if code := client.Code(err); code == wire.CodeAccessRefused || code == wire.CodeVirtualHostAccessFailure {
		err = fmt.Errorf("%w (%w)", errNoRead, err)
	}
	return sourceFailed(err)
}

// connect returns a connection as wished. The caller must release it.
func (p *pool) connect(ctx context.Context, w connRequest) (conn *client.Conn, err error) {
	if conn := p.share(w); conn != nil {
		return conn, nil
	}
	asked := time.Now().Add(-retryMin / 2)
	select {
	case p.dialing <- struct{}{}:
		defer func() { <-p.dialing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if conn := p.share(w); conn != nil {
		return conn, nil
	}
	if w.node != "" {
		return p.explore(ctx, w)
	}
	if p.failedAt.After(asked) && p.failedAddr == w.addr {
		return nil, p.failure // many streams must not all try in turn
	}
	for err == nil { // another lane may take the new connection first
		if conn, err = p.search(ctx, w.addr); err == nil {
			err = conn.Err()
		}
		if conn := p.share(w); conn != nil {
			return conn, nil
		}
	}
	p.failure = err
	p.failedAt = time.Now()
	p.failedAddr = w.addr
	return nil, err
}

// search tries the feed's addresses before the advertised one, which may not work from here.
func (p *pool) search(ctx context.Context, addr string) (*client.Conn, error) {
	tries := p.addrs
	if addr != "" && !slices.Contains(p.addrs, addr) {
		tries = append(slices.Repeat(p.addrs, dialsPerAddress), addr)
	} else if addr != "" {
		tries = append([]string{addr}, p.addrs...)
	}
	var failures sync.Map // by address; one that has failed is not tried again
	return race[*client.Conn]{tries: len(tries), spares: 1, timeout: hedgeAfter, try: func(ctx context.Context, n int, _ func() bool) (*client.Conn, error) {
		at := tries[n%len(tries)]
		if failure, known := failures.Load(at); known {
			return nil, failure.(error)
		}
		conn, err := p.dial(ctx, at)
		switch {
		case err != nil:
			failures.Store(at, err)
		case addr != "" && conn.Server.AdvertisedAddr != addr:
			err = fmt.Errorf("%s leads to the node %s", at, conn.Server.AdvertisedAddr)
		}
		return conn, err
	}}.run(ctx)
}

// dial adds a connection without users.
func (p *pool) dial(ctx context.Context, addr string) (*client.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	config := p.config
	config.Addr = addr
	config.Name += " " + rand.Text()[:8]
	conn, err := client.Dial(ctx, config)
	if err != nil {
		return nil, err
	}
	if conn.Server.Properties["product"] == "Millrace" { // it would send no offsets and sequences
		conn.Abort()
		return nil, fmt.Errorf("%s is Millrace, which a feed reads through its HTTP API alone", addr)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[conn] = &pooledConn{name: config.Name, idleSince: time.Now()}
	go p.watch(conn)
	return conn, nil
}

// share returns an open connection with spare capacity, or nil. It prefers one that has users.
func (p *pool) share(w connRequest) (found *client.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for conn, c := range p.conns {
		reaches := conn.Err() == nil && (w.addr == "" || conn.Server.AdvertisedAddr == w.addr) && (w.node == "" || c.node == w.node)
		capacity := c.users == 0 || c.lane == w.lane && w.lane != alone && (w.addr+w.node == "" || c.users < usersMax)
		if reaches && capacity && (found == nil || c.users > p.conns[found].users) {
			found = conn
		}
	}
	if found != nil {
		p.conns[found].users++
		p.conns[found].lane = w.lane
	}
	return found
}

func (p *pool) release(conn *client.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c := p.conns[conn]; c != nil {
		c.users--
		c.idleSince = time.Now()
	}
}

// watch ends a connection that is idle, or whose node is frozen. A stream that has a connection to
// itself gets the whole timeout, because its own requests may be what keeps RabbitMQ silent.
func (p *pool) watch(conn *client.Conn) {
	var silent time.Duration
	for received, tick := conn.Received(), time.Tick(time.Second); ; {
		<-tick
		silent += time.Second
		if conn.Received() != received {
			received = conn.Received()
			silent = 0
		}
		p.mu.Lock()
		c := *p.conns[conn]
		ends := conn.Err() != nil || c.users == 0 && time.Since(c.idleSince) >= idleFor
		if ends {
			delete(p.conns, conn)
		}
		p.mu.Unlock()
		switch {
		case ends:
			goodbye(conn)
			return
		case silent >= frozenAfter && c.lane != alone:
			conn.Abort()
		case silent == probeAfter:
			go conn.Metadata(context.Background(), "millrace-probe") //nolint:errcheck // any answer counts
		}
	}
}

func goodbye(conn *client.Conn) {
	defer time.AfterFunc(time.Second, conn.Abort).Stop()
	_ = conn.Close() // RabbitMQ only logs a warning without it
}

// close ends all connections within a second, and so all waits for a source that hangs.
func (p *pool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for conn := range p.conns {
		go goodbye(conn)
	}
}
