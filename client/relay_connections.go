package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// sharedConns lets the ReliablePublishers of one stream share connections (W1). A relay has a publisher for each pair
// of an input and an output partition.
//
// Different streams never share one. A broker answers a connection's requests in order, so a stream without a quorum
// would delay the healthy ones.
type sharedConns struct {
	streams sync.Map // a *sharedStream for each name
}

func (s *sharedConns) of(stream string) *sharedStream {
	found, _ := s.streams.LoadOrStore(stream, &sharedStream{connecting: make(chan struct{}, 1), seek: seeker{stream: stream}})
	return found.(*sharedStream)
}

// close is called when all publishers have ended.
func (s *sharedConns) close() {
	for _, stream := range s.streams.Range {
		stream.(*sharedStream).setEntry(nil)
	}
}

// sharedStream holds the connections of one stream. It has a second one only if the first is full, or has the publisher's name already.
type sharedStream struct {
	entry atomic.Pointer[Conn] // to a broker that has named a new leader; the next search begins there

	// connecting admits one publisher at a time, so that only one searches for the leader. It guards what follows.
	connecting chan struct{}
	seek       seeker
	conns      []*sharedConn
}

// sharedConn is a connection that its last publisher closes. A failure that may not be one publisher's own ends it for
// all of them, and they resend on the next one.
type sharedConn struct {
	conn    *Conn
	seek    seeker // a copy from when it found this connection
	probing atomic.Bool

	mu    sync.Mutex // guards what follows
	names []string   // of its publishers; it stays empty once the last one has left
	full  bool       // the broker allows no further publisher
}

// sharer is a publisher that shares connections.
type sharer struct {
	stream      *sharedStream
	name        string
	declare     func(context.Context, *session) error
	stopWriting func() (last *Publisher)
}

// errShared must not wrap the cause, which the other publishers would take for their own.
var errShared = errors.New("another publisher on the connection has failed")

// connect opens a publisher's session on a connection that has room, or else on a new one.
func (s *sharedStream) connect(ctx context.Context, cfg Config, p *sharer) (opened *session, err error) {
	select {
	case s.connecting <- struct{}{}:
		defer func() { <-s.connecting }()
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for a connection to the leader of %q: %w", s.seek.stream, ctx.Err())
	}
	s.conns = slices.DeleteFunc(s.conns, func(c *sharedConn) bool { return c.conn.Err() != nil })
	var refusing []*sharedConn
	for _, c := range s.conns {
		if !c.reserve(p.name) {
			continue
		}
		if opened, err = c.join(ctx, p); !isAtLimit(err) {
			return opened, err
		}
		refusing = append(refusing, c)
	}
	if opened, err = s.dial(ctx, cfg, p); err == nil { // so the limit was the connection's, and not a quota
		for _, c := range refusing {
			c.mu.Lock()
			c.full = true
			c.mu.Unlock()
		}
	} else if isAtLimit(err) {
		err = fmt.Errorf("%w; check the user's quota of channels, because a relay has a publisher for each pair of partitions", err)
	}
	return opened, err
}

// isAtLimit reports whether a limit may have refused a declaration. Brokers give one code for all limits.
func isAtLimit(err error) bool {
	refused, ok := errors.AsType[*CodeError](err)
	return ok && refused.Command == wire.KeyDeclarePublisher && refused.Code == wire.CodePreconditionFailed && !errors.Is(err, ErrAlarm)
}

// dial opens a publisher's session on a new connection, which others may then join.
func (s *sharedStream) dial(ctx context.Context, cfg Config, p *sharer) (opened *session, _ error) {
	s.seek.cfg = cfg
	conn, err := s.seek.connect(ctx, s.entry.Swap(nil), func(ctx context.Context, conn *Conn) error {
		opened = newSession(conn)
		return p.declare(ctx, opened)
	})
	if err != nil {
		return nil, err
	}
	c := &sharedConn{conn: conn, seek: s.seek, names: []string{p.name}}
	go c.seek.cfg.book.refresh(context.Background(), conn, c.seek.stream)
	s.conns = append(s.conns, c)
	opened.shared = c
	return opened, nil
}

// probe ends a stalled connection if the stream works at another broker. One publisher asks for all.
func (s *sharedStream) probe(ctx context.Context, c *sharedConn) {
	if c.probing.Swap(true) {
		return
	}
	defer c.probing.Store(false)
	if other := c.seek.elsewhere(ctx, c.conn); other != nil {
		s.setEntry(other)
		c.conn.fail(ErrSilent)
	}
}

func (s *sharedStream) setEntry(conn *Conn) {
	if unused := s.entry.Swap(conn); unused != nil {
		unused.closeQuickly()
	}
}

// reserve takes a place for a publisher, if there is one. A broker refuses a name that the connection has already.
func (c *sharedConn) reserve(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	inUse := name != "" && slices.Contains(c.names, name)
	if inUse || c.full || len(c.names) == 0 || len(c.names) == len(c.conn.publishers) {
		return false
	}
	c.names = append(c.names, name)
	return true
}

// join declares a publisher that has a place. It waits a little beyond ctx, because without the answer
// it would have to end the connection.
func (c *sharedConn) join(ctx context.Context, p *sharer) (*session, error) {
	declaring, done := context.WithCancel(context.WithoutCancel(ctx))
	defer done()
	defer context.AfterFunc(ctx, func() {
		if wait.Sleep(declaring, quickCloseTimeout) {
			c.conn.fail(errShared)
		}
	})()
	s := newSession(c.conn)
	s.shared = c
	if err := p.declare(declaring, s); err != nil {
		c.leave(p, s, err)
		return nil, err
	}
	return s, nil
}

// leave deletes the publisher of a session that has ended, and frees its place.
func (c *sharedConn) leave(p *sharer, s *session, cause error) {
	dropped := s.publisher != nil && s.publisher.Err() != nil
	if dropped || !concernsOnePublisher(cause) {
		c.conn.fail(errShared)
	}
	timeout := time.AfterFunc(quickCloseTimeout, func() { c.conn.fail(errShared) })
	p.stopWriting() // first, or the broker would store a late frame under the name of the id's next user
	if s.publisher != nil && Code(s.publisher.Close(context.Background())) == 0 {
		c.conn.fail(errShared) // without an answer, the broker may still have it
	}
	timeout.Stop()

	c.mu.Lock()
	i := slices.Index(c.names, p.name)
	c.names = slices.Delete(c.names, i, i+1)
	c.full = false
	last := len(c.names) == 0
	c.mu.Unlock()
	if last {
		c.conn.closeQuickly()
	}
}

// concernsOnePublisher reports whether the end of a session says nothing against its broker.
func concernsOnePublisher(cause error) bool {
	code := Code(cause)
	return code == wire.CodePublisherDoesNotExist || code == wire.CodePreconditionFailed || errors.Is(cause, ErrClosed) ||
		errors.Is(cause, ErrTakenOver) || errors.Is(cause, ErrMessagesLost) || errors.Is(cause, ErrTooLarge)
}
