package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// seeker finds a broker that serves a stream. It remembers the cluster's addresses between
// reconnects.
//
// The addresses that brokers advertise don't always work from the client's machine. They are
// unreachable behind a port mapping or a tunnel, and "localhost" leads to the wrong machine. So the
// seeker dials the configured addresses first. It falls back to advertised ones only if the broker
// that listed them was itself reached at its advertised address.
type seeker struct {
	cfg    Config
	stream string
	reads  bool // any replica will do; publishers need the leader or a broker that forwards
	// hurried fails at once if the stream has no leader, because the caller has other streams to open.
	hurried bool

	cluster     string               // the id at the broker that was asked last
	found       topology             // that broker's metadata for the stream
	unreachable map[string]time.Time // when each advertised address last failed to answer
}

const (
	// reachWithin bounds a dial to an advertised address. It is short because the broker that is
	// already connected can serve as a fallback.
	reachWithin = 2 * time.Second
	// unreachableFor is how long an advertised address is skipped after it failed to answer.
	unreachableFor = time.Minute
	// electionWait is how long to wait for a new leader when the old one refuses connections. An
	// election takes about a second.
	electionWait = 2 * time.Second
	// elsewhereWithin bounds a probe of another broker, which may hang too.
	elsewhereWithin = 5 * time.Second
	// lookupWithin bounds the DNS lookup of an advertised host.
	lookupWithin = time.Second
)

// opener declares or subscribes what is needed on a connection.
type opener func(context.Context, *Conn) error

// connect finds a broker on which open succeeds. It starts with present if that connection is
// alive, and closes present unless it returns it.
func (s *seeker) connect(ctx context.Context, present *Conn, open opener) (*Conn, error) {
	if present == nil || present.Err() != nil {
		var err error
		if present, err = Dial(ctx, s.cfg.withLearned(s.cluster)); err != nil {
			return nil, err
		}
	}
	conn, err := s.from(ctx, present, open)
	if conn != present {
		present.closeQuickly()
	}
	return conn, err
}

// from asks entry for the stream's brokers and tries them.
func (s *seeker) from(ctx context.Context, entry *Conn, open opener) (*Conn, error) {
	until := time.Now().Add(electionWait)
	for first := true; ; first = false {
		found, err := entry.topology(ctx, s.stream)
		if err != nil {
			return nil, err
		}
		s.learn(ctx, entry, found)
		if s.hurried && found.leader == "" {
			return nil, fmt.Errorf("stream %q: %w", s.stream, ErrNoLeader)
		}
		if first && found.leader == "" { // entry may be cut off from its cluster
			if other := s.elsewhere(ctx, entry); other != nil {
				return s.connect(ctx, other, open)
			}
		}
		conn, err := s.atReplicas(ctx, entry, found, open)
		if err == nil || isPermanent(err) || errors.Is(err, ErrAlarm) {
			return conn, err
		}
		// The leader's address may be a load balancer's, whose next connection leads to a better broker.
		redial := found.leader == entry.Server.AdvertisedAddr && refusal(err) == wire.CodeStreamNotAvailable
		if redial && !s.reads {
			return nil, err
		}
		if redial || errors.Is(err, errUnreachable) || time.Now().After(until) || !wait.Sleep(ctx, leaderPause) {
			break
		}
	}
	// Fall back to entry. It forwards publishes to the leader, and may serve any consumer.
	err := open(ctx, entry)
	if err == nil {
		return entry, nil
	}
	if !s.reads || isPermanent(err) {
		return nil, err
	}
	known := s.cfg.withLearned(s.cluster)
	for _, addr := range known.addresses() {
		conn, err := dialBriefly(ctx, known.at(addr))
		if err != nil {
			continue
		}
		if open(ctx, conn) == nil {
			return conn, nil
		}
		conn.closeQuickly()
	}
	return nil, err
}

// atReplicas tries the stream's leader, and for readers the other replicas.
func (s *seeker) atReplicas(ctx context.Context, entry *Conn, found topology, open opener) (*Conn, error) {
	addrs := []string{found.leader}
	if s.reads {
		addrs = append(addrs, found.replicas...)
	}
	failure := fmt.Errorf("stream %q: %w", s.stream, ErrNoLeader)
	for _, addr := range addrs {
		if addr == "" {
			continue
		}
		conn, err := s.reach(ctx, entry, addr)
		if err == nil {
			if err = open(ctx, conn); err == nil {
				return conn, nil
			}
			if conn != entry {
				conn.closeQuickly()
			}
		}
		if failure = err; isPermanent(err) {
			break
		}
	}
	return nil, failure
}

// errUnreachable: an advertised address that does not lead to its broker from here.
var errUnreachable = errors.New("advertised address can't be reached from here")

// reach connects to the broker that advertises addr.
func (s *seeker) reach(ctx context.Context, entry *Conn, addr string) (*Conn, error) {
	if addr == entry.Server.AdvertisedAddr {
		return entry, nil
	}
	if time.Since(s.unreachable[addr]) < unreachableFor || onLoopback(addr) && !remoteOnLoopback(entry) {
		return nil, fmt.Errorf("%w: %s", errUnreachable, addr)
	}
	conn, err := dialBriefly(ctx, s.cfg.atPeer(entry, addr))
	if err == nil || refusal(err) != 0 || errors.Is(err, syscall.ECONNREFUSED) || ctx.Err() != nil {
		return conn, err
	}
	if s.unreachable == nil {
		s.unreachable = map[string]time.Time{}
	}
	s.unreachable[addr] = time.Now()
	return nil, fmt.Errorf("%w: %w", errUnreachable, err)
}

func dialBriefly(ctx context.Context, cfg Config) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, reachWithin)
	defer cancel()
	return Dial(ctx, cfg)
}

// learn records the stream's metadata and the broker that supplied it. A broker that names no leader
// may see only itself, so the earlier addresses are kept.
func (s *seeker) learn(ctx context.Context, entry *Conn, found topology) {
	if found.leader == "" {
		all := slices.Concat(found.replicas, s.found.replicas, []string{s.found.leader})
		slices.Sort(all)
		found.replicas = slices.DeleteFunc(slices.Compact(all), func(addr string) bool { return addr == "" })
	}
	s.cluster = entry.Server.clusterID()
	s.found = found
	if s.cfg.book == nil {
		s.cfg.book = new(addressBook)
	}
	s.cfg.book.enter(ctx, entry, found)
}

// elsewhere is called when a broker stalls or names no leader, for example because it is partitioned.
// It returns a connection to another broker if the stream works there, or else nil.
func (s *seeker) elsewhere(ctx context.Context, present *Conn) *Conn {
	cfg := s.cfg.withLearned(s.cluster)
	cfg.Addrs = slices.DeleteFunc(cfg.addresses(), func(addr string) bool {
		return addr == present.cfg.Addr || addr == present.Server.AdvertisedAddr
	})
	cfg.Addr = ""
	if len(cfg.Addrs) == 0 {
		if s.found.leader != "" && s.found.leader != present.Server.AdvertisedAddr {
			return nil
		}
		cfg.Addr = present.cfg.Addr // it may be a load balancer that all brokers advertise
	}
	// The first of them may be on the same side of the partition.
	rand.Shuffle(len(cfg.Addrs), func(i, j int) { cfg.Addrs[i], cfg.Addrs[j] = cfg.Addrs[j], cfg.Addrs[i] })
	ctx, cancel := context.WithTimeout(ctx, elsewhereWithin)
	defer cancel()
	other, err := Dial(ctx, cfg)
	if err != nil {
		return nil
	}
	found, err := other.topology(ctx, s.stream)
	if err == nil && found.leader != "" && (found.leader != s.found.leader || s.reads && reachesLeader(ctx, other, s.stream)) {
		return other
	}
	other.closeQuickly()
	return nil
}

// reachesLeader reports whether a broker can reach a leader that has a majority. It queries a publisher's
// sequence, which only such a leader can answer.
func reachesLeader(ctx context.Context, c *Conn, stream string) bool {
	ctx, cancel := context.WithTimeout(ctx, elsewhereWithin)
	defer cancel()
	_, err := c.QuerySequence(ctx, "millrace-probe", stream)
	return err == nil
}

// atAdvertised reports whether the broker's advertised address resolves to the one that was reached.
func (c *Conn) atAdvertised(ctx context.Context) bool {
	if c.cfg.Addr == c.Server.AdvertisedAddr {
		return true
	}
	host, port, err := net.SplitHostPort(c.Server.AdvertisedAddr)
	at, ok := c.raw.conn.RemoteAddr().(*net.TCPAddr)
	if err != nil || !ok || port != fmt.Sprint(at.Port) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, lookupWithin)
	defer cancel()
	addrs, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host) // a failed lookup matches nothing
	return slices.ContainsFunc(addrs, func(a netip.Addr) bool { return a.Unmap() == at.AddrPort().Addr().Unmap() })
}

func onLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

func remoteOnLoopback(c *Conn) bool {
	at, ok := c.raw.conn.RemoteAddr().(*net.TCPAddr)
	return !ok || at.IP.IsLoopback()
}

// callbackError wraps an error from the caller's Start callback, so that it is not retried.
type callbackError struct{ error }

func (e *callbackError) Unwrap() error { return e.error }

// isPermanent reports whether retrying would not help.
func isPermanent(err error) bool {
	var own *callbackError
	switch refusal(err) {
	case wire.CodeStreamDoesNotExist, wire.CodeSaslMechanismNotSupported, wire.CodeAuthenticationFailure,
		wire.CodeLoopbackOnly, wire.CodeVirtualHostAccessFailure, wire.CodeAccessRefused:
		return true
	}
	return errors.As(err, &own) || errors.Is(err, ErrTakenOver) || errors.Is(err, ErrMessagesLost) ||
		errors.Is(err, ErrStreamReplaced) || errors.Is(err, ErrTooLarge) || errors.Is(err, ErrExpression)
}
