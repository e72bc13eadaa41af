package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// Recovery configures how a reliable publisher or consumer reconnects. The zero value is valid.
type Recovery struct {
	// Patience is the reconnect timeout: how long to try reconnecting before failing with ErrNoBroker;
	// default 30 s.
	Patience time.Duration

	// startsInOutage treats a first attempt that fails like a lost session, unless the failure is permanent.
	startsInOutage bool
	// awaitsToken treats a refused token at a reconnect as an outage, because Config.Token may soon have a new one.
	awaitsToken bool
	// busy, if set, delays a reconnect while it holds a token; see worker.
	busy chan struct{}
	// member identifies the consumer in its group. Set busy too, because the broker takes a reconnect to mean that the handler has returned.
	member member
	// attempt, if set, gets the result of each attempt to connect.
	attempt *lastAttempt
	// neededSince, if set, returns since when messages have waited, or the present time. Patience counts only from then.
	neededSince func() time.Time
}

const (
	timeoutDefault = 30 * time.Second
	// heartbeatDefault is the heartbeat interval of reliable connections. They detect a dead machine
	// after two and a half intervals.
	heartbeatDefault = 3 * time.Second
	// Pauses between attempts double from the first to the longest.
	pauseFirst   = 50 * time.Millisecond
	pauseLongest = time.Second
	// refusedFor is how long a permanent refusal must persist to be believed. A broker that has
	// just started may not know the stream or the user yet.
	refusedFor = 2 * time.Second
	// steadyAfter is how long a connection without progress must last for its failure to count as
	// a new outage.
	steadyAfter = 5 * time.Second
	// stallCheckEvery is how often a live connection is checked for a stall.
	stallCheckEvery = time.Second
)

// recovery keeps a publisher or consumer on a broker that serves its stream, by failover to another
// broker.
type recovery struct {
	seek    seeker
	timeout time.Duration
	busy    chan struct{}                         // see Recovery
	attach  func(context.Context, *session) error // declares or subscribes
	stalled func(context.Context, *Conn) bool     // polled every second; true: try another broker
	onEnd   func(error)                           // called once, when recovery ends for good
	attempt *lastAttempt                          // may be nil
	sharer  *sharer                               // nil if each session has its own connection

	awaitsToken bool             // see Recovery
	neededSince func() time.Time // see Recovery

	cancel   context.CancelFunc
	done     chan struct{} // closed when keep has returned
	progress atomic.Bool   // a confirm or chunk arrived since the last failure

	mu      sync.Mutex // guards what follows
	present *session
	outage  error // why there is no session; nil: there is one
	err     error // why recovery has ended for good
}

// session is the publisher or subscription on one connection.
type session struct {
	conn      *Conn
	shared    *sharedConn // nil if the session owns conn
	publisher *Publisher  // once it is declared
	// lost receives the reason when the session becomes unusable, even if its connection is alive.
	// It buffers two errors and drops any more.
	lost chan error
	// displaced is done once the broker has said that it does not know the publisher.
	displaced sync.Once
}

func newSession(conn *Conn) *session { return &session{conn: conn, lost: make(chan error, 2)} }

func (s *session) lose(err error) {
	select {
	case s.lost <- err:
	default:
	}
}

// begin opens the first session within cfg.Timeout, and then keeps one open.
func (r *recovery) begin(ctx context.Context, cfg Config, how Recovery) error {
	cfg.Heartbeat = cmp.Or(cfg.Heartbeat, heartbeatDefault)
	cfg = cfg.withDefaults()
	r.seek.cfg = cfg
	r.timeout = how.Patience
	if r.timeout <= 0 {
		r.timeout = timeoutDefault
	}
	first, cancel := context.WithTimeout(ctx, cfg.Timeout)
	defer cancel()
	r.busy = how.busy
	r.neededSince = how.neededSince
	r.awaitsToken = how.awaitsToken && cfg.Token != nil
	r.attempt = how.attempt
	r.seek.hurried = how.startsInOutage
	s, err := r.connectFirst(first, !how.startsInOutage)
	r.seek.hurried = false
	switch {
	case err == nil:
		r.set(s, nil)
	case how.startsInOutage && !isFinalAtStart(err) && ctx.Err() == nil:
		r.set(nil, err)
	default:
		return err
	}
	ctx, r.cancel = context.WithCancel(context.WithoutCancel(ctx))
	r.done = make(chan struct{})
	go r.keep(ctx)
	return nil
}

// connectFirst fails at once if no broker is reachable. With retry, it waits for a leader, or for the
// end of an alarm, until ctx ends.
func (r *recovery) connectFirst(ctx context.Context, retry bool) (*session, error) {
	if r.sharer != nil { // its caller repeats the attempt
		return r.connect(ctx, nil)
	}
	conn, err := Dial(ctx, r.seek.cfg.withLearned(""))
	if err != nil {
		return nil, err
	}
	var last error
	began := time.Now()
	for pause := pauseFirst; ; pause = min(2*pause, pauseLongest) {
		s, err := r.connect(ctx, conn)
		if err == nil {
			return s, nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		alarmLasts := errors.Is(err, ErrAlarm) && time.Since(began) >= r.timeout
		if !retry || alarmLasts || isFinalAtStart(err) || !wait.Sleep(ctx, pause) {
			return nil, last
		}
		conn = nil
	}
}

// isFinalAtStart reports whether a first session is not worth another attempt.
func isFinalAtStart(err error) bool {
	refused := refusal(err) == wire.CodePreconditionFailed && !errors.Is(err, ErrAlarm)
	return refused || isPermanent(err)
}

// awaitIdle waits for the handler's running call, or until ctx ends.
func (r *recovery) awaitIdle(ctx context.Context) {
	if r.busy == nil {
		return
	}
	select {
	case r.busy <- struct{}{}:
		<-r.busy
	case <-ctx.Done():
	}
}

// connect opens a session at a broker that serves the stream.
func (r *recovery) connect(ctx context.Context, present *Conn) (s *session, err error) {
	if r.sharer != nil {
		s, err = r.sharer.stream.connect(ctx, r.seek.cfg, r.sharer)
	} else {
		_, err = r.seek.connect(ctx, present, func(ctx context.Context, c *Conn) error {
			s = newSession(c)
			return r.attach(ctx, s)
		})
	}
	if r.attempt != nil && ctx.Err() == nil {
		r.attempt.err.Store(&err)
	}
	return s, err
}

// keep opens a new session whenever the last one is lost.
func (r *recovery) keep(ctx context.Context) {
	defer close(r.done)
	var backoff backoff
	for {
		present, cause := r.watch(ctx)
		if s := r.present; s != nil && s.shared != nil {
			s.shared.leave(r.sharer, s, cause)
			present = nil
		}
		if ctx.Err() != nil {
			if present != nil {
				present.closeQuickly()
			}
			r.finish(ErrClosed)
			return
		}
		r.set(nil, cause)
		if errors.Is(cause, ErrTakenOver) {
			if present != nil {
				present.closeQuickly()
			}
			r.finish(cause)
			return
		}
		r.awaitIdle(ctx)
		backoff.begin(r.progress.Swap(false))
		next, err := r.restore(ctx, present, cause, &backoff)
		for errors.Is(err, ErrNoBroker) && r.neededSince != nil {
			if backoff.since = r.neededSince(); time.Since(backoff.since) >= r.timeout {
				break
			}
			backoff.pause = 0 // a short Patience would otherwise end before the next attempt
			cause, _ = r.why()
			next, err = r.restore(ctx, nil, cause, &backoff)
		}
		if err != nil {
			r.finish(err)
			return
		}
		r.set(next, nil)
	}
}

func (r *recovery) set(present *session, outage error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.present = present
	r.outage = outage
}

// watch blocks until the session is lost. It returns a live connection, if there is one, on which
// to ask for the next broker.
func (r *recovery) watch(ctx context.Context) (present *Conn, cause error) {
	s := r.present
	if s == nil {
		return nil, r.outage
	}
	watching, stop := context.WithCancel(ctx)
	defer stop()
	if s.shared == nil {
		go r.seek.cfg.book.refresh(watching, s.conn, r.seek.stream)
	}
	tick := time.NewTicker(stallCheckEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil, ErrClosed
		case <-s.conn.Done():
			return nil, fmt.Errorf("connection to %s lost: %w", s.conn.cfg.Addr, s.conn.Err())
		case err := <-s.lost:
			return s.conn, err
		case <-tick.C:
		}
		if !r.stalled(ctx, s.conn) {
			continue
		}
		if s.shared != nil {
			r.sharer.stream.probe(ctx, s.shared)
		} else if other := r.seek.elsewhere(ctx, s.conn); other != nil {
			s.conn.Abort()
			return other, ErrSilent
		}
	}
}

// backoff is the retry state of one outage. Short sessions without progress do not reset it.
type backoff struct {
	since, restored time.Time
	pause           time.Duration
}

func (t *backoff) begin(moved bool) {
	if moved || time.Since(t.restored) > steadyAfter {
		*t = backoff{since: time.Now()}
	}
}

// restore reconnects until Recovery.Patience runs out. It closes present unless the new session
// uses it.
func (r *recovery) restore(ctx context.Context, present *Conn, last error, t *backoff) (*session, error) {
	within, cancel := context.WithDeadline(ctx, t.since.Add(r.timeout))
	defer cancel()
	var refused time.Time
	for {
		if t.pause > 0 && !wait.Sleep(within, t.pause) {
			break
		}
		t.pause = min(max(2*t.pause, pauseFirst), pauseLongest)
		asked := present != nil && present.Err() == nil // this broker has not just started, so its refusal is believed
		s, err := r.connect(within, present)
		lateToken := r.awaitsToken && refusal(err) == wire.CodeAuthenticationFailure
		switch {
		case err == nil:
			t.restored = time.Now()
			return s, nil
		case lateToken, !isPermanent(err):
			refused = time.Time{}
		case asked, errors.Is(err, ErrTakenOver), !refused.IsZero() && time.Since(refused) > refusedFor:
			return nil, err
		case refused.IsZero():
			refused = time.Now()
		}
		if within.Err() == nil {
			last = err
			r.set(nil, err)
		}
		present = nil
	}
	if present != nil {
		present.closeQuickly()
	}
	if ctx.Err() != nil {
		return nil, ErrClosed
	}
	return nil, fmt.Errorf("%w for %s: %w", ErrNoBroker, r.timeout, last)
}

// finish notes why there will be no further session.
func (r *recovery) finish(err error) {
	r.mu.Lock()
	if r.err == nil {
		r.err = err
	}
	err = r.err
	r.outage = r.err
	r.mu.Unlock()
	r.onEnd(err)
}

// end stops reconnecting and closes the current connection.
func (r *recovery) end() {
	r.cancel()
	<-r.done
	if r.present != nil && r.present.shared == nil {
		r.present.conn.closeQuickly()
	}
}

func (r *recovery) conn() *Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.present == nil {
		return nil
	}
	return r.present.conn
}

func (r *recovery) why() (outage, end error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.outage, r.err
}
