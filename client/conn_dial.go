package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// Dial connects, authenticates and opens the virtual host. Where cfg names several
// brokers, it takes the first that answers.
func Dial(ctx context.Context, cfg Config) (*Conn, error) {
	cfg = cfg.withDefaults()
	if err := checkNames(cfg.VirtualHost, cfg.Name); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, cfg.Timeout)
	defer cancel()
	if cfg.usesBook {
		cfg = cfg.forRequest()
	}
	addrs := cfg.addresses()
	for {
		g, err := greet(ctx, cfg, addrs)
		if err != nil {
			return nil, err
		}
		c, err := g.open(ctx)
		if err == nil || len(addrs) == 1 || refusal(err) != 0 || ctx.Err() != nil {
			return c, err
		}
		// The broker went away during the handshake. Try the others.
		addrs = slices.DeleteFunc(addrs, func(addr string) bool { return addr == g.cfg.Addr })
	}
}

// addresses returns Addr and Addrs without duplicates.
func (c Config) addresses() []string {
	var list []string
	for _, addr := range append([]string{c.Addr}, c.Addrs...) {
		if !slices.Contains(list, addr) && (addr != "" || len(c.Addrs) == 0) {
			list = append(list, addr)
		}
	}
	return list
}

// at is the configuration for one broker.
func (c Config) at(addr string) Config {
	c.Addr = addr
	c.Addrs = nil
	return c
}

// dialStagger is how long a broker may take to answer before the next one is tried in parallel. It
// is ample for a healthy broker, yet short for a waiting user.
const dialStagger = 300 * time.Millisecond

// The first address may be a load balancer that has chosen a frozen or vanished broker. So while nobody
// answers, it is dialed again. Up to redialsMax such attempts run at once, redialAfter apart, and a new
// one replaces each after redialTimeout.
const (
	redialAfter   = time.Second
	redialTimeout = 4 * time.Second
	redialsMax    = 2
)

// greeting is a connection that has exchanged peer properties but has not logged in. Dial races
// brokers only up to this point, so that a wrong password is not tried on all of them.
type greeting struct {
	cfg    Config // for this broker
	raw    *Raw
	server Server
}

// greet dials the brokers at staggered times and returns the first that answers. Earlier attempts
// keep running, so a slow broker can still win.
func greet(ctx context.Context, cfg Config, addrs []string) (*greeting, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the attempts that are left
	type result struct {
		*greeting
		err error
	}
	results := make(chan result, len(addrs)+1) // and one redial that succeeds
	var answered atomic.Bool
	attempt := func(ctx context.Context, addr string, reportsFailure bool) {
		g, err := greetOne(ctx, cfg.at(addr))
		if err == nil && answered.Swap(true) {
			g.raw.Close() // another one was first
		} else if err == nil || reportsFailure {
			results <- result{g, err}
		}
	}
	begun := 0
	begin := func() {
		go attempt(ctx, addrs[begun], true)
		begun++
	}
	redial := func() {
		for ctx.Err() == nil {
			attemptCtx, end := context.WithTimeout(ctx, redialTimeout)
			attempt(attemptCtx, addrs[0], false)
			<-attemptCtx.Done()
			end()
		}
	}
	for i := range time.Duration(redialsMax) {
		defer time.AfterFunc((i+1)*redialAfter, redial).Stop()
	}
	begin()
	next := time.NewTicker(dialStagger)
	defer next.Stop()
	var failures error
	for failed := 0; failed < len(addrs); {
		select {
		case r := <-results:
			if r.err == nil {
				return r.greeting, nil
			}
			failures = joinErrors(failures, r.err)
			failed++
			if begun == failed && begun < len(addrs) {
				begin()
				next.Reset(dialStagger)
			}
		case <-next.C:
			if begun < len(addrs) {
				begin()
			}
		}
	}
	if answered.Swap(true) { // a redial has just succeeded
		return (<-results).greeting, nil
	}
	return nil, failures
}

// joinErrors joins errors in one line.
func joinErrors(first, second error) error {
	if first == nil {
		return second
	}
	return fmt.Errorf("%w; %w", first, second)
}

func greetOne(ctx context.Context, cfg Config) (*greeting, error) {
	raw, err := dialRaw(ctx, cfg)
	if err != nil {
		return nil, err
	}
	g := &greeting{cfg: cfg, raw: raw}
	if err := g.within(ctx, func() error { return raw.shakeHands(cfg, &g.server, raw.introduceExtended, checkCluster) }); err != nil {
		return nil, err
	}
	return g, nil
}

// within runs do. It closes the connection if do fails or ctx ends.
func (g *greeting) within(ctx context.Context, do func() error) error {
	stop := context.AfterFunc(ctx, func() { g.raw.Close() })
	err := do()
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		g.raw.Close()
	}
	return err
}

// open completes the handshake.
func (g *greeting) open(ctx context.Context) (*Conn, error) {
	raw := g.raw
	if err := g.within(ctx, func() error {
		return raw.shakeHands(g.cfg, &g.server, raw.authenticate, raw.tuneAndOpen, raw.exchangeVersions)
	}); err != nil {
		return nil, err
	}
	c := &Conn{Server: g.server, cfg: g.cfg, raw: raw, wake: make(chan struct{}, 1), correlation: 5,
		pending: map[uint32]chan wire.Command{}, done: make(chan struct{})}
	c.loops.Go(c.read)
	c.loops.Go(c.sendLoop)
	if c.Server.Heartbeat > 0 {
		c.watchSilence(0)
	}
	return c, nil
}

// DialLeader dials any broker, asks it for the stream's leader and connects there. While there is
// no leader, or the leader's address refuses connections, it waits for an election. It gives up
// when ctx ends or after cfg.Timeout.
func DialLeader(ctx context.Context, cfg Config, stream string) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, cfg.withDefaults().Timeout)
	defer cancel()
	c, err := Dial(ctx, cfg)
	if err != nil {
		return nil, err
	}
	seek := seeker{cfg: cfg.withDefaults(), stream: stream}
	for {
		addr, err := c.Leader(ctx, stream)
		if errors.Is(err, ErrNoLeader) { // the broker may be cut off from its cluster
			if other := seek.elsewhere(ctx, c); other != nil {
				c.closeQuickly()
				c = other
			}
			addr, err = c.awaitLeader(ctx, stream)
		}
		if err == nil && addr == c.Server.AdvertisedAddr {
			return c, nil
		}
		var leader *Conn
		if err == nil {
			leader, err = Dial(ctx, cfg.atPeer(c, addr))
		}
		if !errors.Is(err, syscall.ECONNREFUSED) || !wait.Sleep(ctx, leaderPause) {
			c.Close()
			return leader, err
		}
	}
}

// leaderPause is how long to wait before Metadata is asked again for a leader.
const leaderPause = 50 * time.Millisecond

func (c *Conn) awaitLeader(ctx context.Context, stream string) (string, error) {
	for {
		addr, err := c.Leader(ctx, stream)
		if !errors.Is(err, ErrNoLeader) {
			return addr, err
		}
		if !wait.Sleep(ctx, leaderPause) {
			return "", fmt.Errorf("stream %q: %w", stream, ErrNoLeader)
		}
	}
}

// Leader returns host:port of the stream's leader, ErrNoLeader if it has none.
func (c *Conn) Leader(ctx context.Context, stream string) (string, error) {
	p, err := c.topology(ctx, stream)
	if err == nil && p.leader == "" {
		err = ErrNoLeader
	}
	return p.leader, err
}

// topology holds the host:port of a stream's leader and replicas.
type topology struct {
	leader   string // "": there is none
	replicas []string
}

func (c *Conn) topology(ctx context.Context, stream string) (topology, error) {
	var found topology
	m, err := c.Metadata(ctx, stream)
	if err != nil {
		return found, err
	}
	brokers := map[uint16]string{}
	for b := range m.Brokers.All() {
		brokers[b.Reference] = net.JoinHostPort(b.Host, strconv.FormatUint(uint64(b.Port), 10))
	}
	for s := range m.Streams.All() {
		if s.Stream != stream {
			continue
		}
		if err := check(wire.KeyMetadata, s.Code); err != nil {
			return found, err
		}
		found.leader = brokers[s.Leader]
		for _, replica := range s.Replicas {
			if addr := brokers[replica]; addr != "" {
				found.replicas = append(found.replicas, addr)
			}
		}
	}
	return found, nil
}
