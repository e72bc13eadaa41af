package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/replication/protocol"
)

// Request is a request from another node.
type Request struct {
	Method   uint16
	Body     []byte // owned by the receiver
	Deadline time.Time
	conn     *conn
	id       uint64
	bytes    int // the original length of Body
	answered atomic.Bool
}

// Response answers a Request. Callers define the methods and statuses, except for statuses
// from StatusReserved on.
type Response struct {
	Status uint16
	Body   []byte
}

// Statuses that the link gives itself.
const (
	StatusReserved = 0xff00
	statusBacklog  = 0xfffe // the answer could not be queued
	statusExpired  = 0xffff // the node did not answer in time
)

// Reply sends the response. Any goroutine may call it, and only the first call counts. The
// body must not change afterwards.
func (r *Request) Reply(status uint16, body []byte) { r.ReplyHeld(status, body, nil) }

// ReplyHeld is Reply for a body in pooled memory. The link retains that until it has written the body.
func (r *Request) ReplyHeld(status uint16, body []byte, held Held) {
	if r.answered.Swap(true) {
		return
	}
	c := r.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	delete(c.asks.serving, r.id)
	c.asks.served -= r.bytes
	if len(body) > bodyMax || c.queue.plain.bytes+len(body) > 2*c.b.peer.links.config.RequestBytes {
		status = statusBacklog
		body = nil
	}
	c.queue.pushPlain(&control{kind: kindResponse, id: r.id, method: status, body: len(body)}, body, held)
	c.poke()
}

// openRequests are the requests of both directions that wait for an answer.
type openRequests struct {
	last     uint64
	waiting  map[uint64]*openRequest // sent by this node
	bytes    int                     // the size of their bodies
	serving  map[uint64]*Request     // sent by the peer
	served   int                     // bytes of their bodies
	capacity chan struct{}           // closed and replaced whenever an answer arrives
	// receiving is set while an answer's body is read, and receivedAt is when the last body was complete.
	receiving  bool
	receivedAt time.Time
}

type openRequest struct {
	done     func(Response, error) // nil after the request has timed out
	bytes    int
	deadline time.Time
	into     []byte // takes an answer that fits; may be nil
}

func (a *openRequests) init() {
	a.waiting = map[uint64]*openRequest{}
	a.serving = map[uint64]*Request{}
	a.capacity = make(chan struct{})
}

// Ask sends a request without waiting. Requests to one node arrive in the order sent. done
// is called once, on a goroutine of the link, and must not block. The body must not change
// until then.
func (l *Links) Ask(to protocol.NodeID, method uint16, body []byte, deadline time.Time, done func(Response, error)) error {
	return l.AskInto(to, method, body, nil, deadline, done)
}

// AskInto is like Ask, but reads an answer that fits into the given memory. It may still write there
// after done has got an error.
//
// If into is not nil, the deadline bounds only the peer's work, and the peer enforces it. This node keeps waiting
// while answers arrive, because repeating a request whose answer is on its way would fill a slow link.
func (l *Links) AskInto(to protocol.NodeID, method uint16, body, into []byte, deadline time.Time, done func(Response, error)) error {
	_, err := l.ask(to, method, body, into, deadline, done)
	return err
}

func (l *Links) ask(to protocol.NodeID, method uint16, body, into []byte, deadline time.Time, done func(Response, error)) (capacity chan struct{}, err error) {
	if len(body) > bodyMax {
		return nil, fmt.Errorf("request of %d bytes: %w", len(body), ErrTooLarge)
	}
	p := l.find(to)
	if p == nil {
		return nil, ErrUnreachable
	}
	b := p.up.Load()
	if b == nil {
		return nil, ErrUnreachable
	}
	left := time.Until(deadline).Milliseconds()
	if left <= 0 {
		return nil, ErrTimeout
	}
	c := b.requests()
	c.mu.Lock()
	defer c.mu.Unlock()
	a := &c.asks
	switch {
	case c.closed:
		return nil, ErrUnreachable
	case len(a.waiting) >= l.config.Requests || a.bytes > 0 && a.bytes+len(body) > l.config.RequestBytes:
		return a.capacity, ErrBacklog
	}
	a.last++
	a.waiting[a.last] = &openRequest{done, len(body), deadline, into}
	a.bytes += len(body)
	ctl := control{kind: kindRequest, id: a.last, method: method, timeout: uint32(min(left, 1<<31)), body: len(body)}
	c.queue.pushPlain(&ctl, body, nil)
	c.poke()
	return nil, nil
}

// requestTimeout is the deadline of a request whose context has none.
const requestTimeout = 30 * time.Second

// Request sends a request and waits for the answer. If too many are open, it first waits until one
// of them is answered.
func (l *Links) Request(ctx context.Context, to protocol.NodeID, method uint16, body []byte) (Response, error) {
	deadline, has := ctx.Deadline()
	if !has {
		deadline = time.Now().Add(requestTimeout)
	}
	type outcome struct {
		r   Response
		err error
	}
	came := make(chan outcome, 1)
	for {
		capacity, err := l.ask(to, method, body, nil, deadline, func(r Response, err error) { came <- outcome{r, err} })
		if err == nil {
			break
		}
		if !errors.Is(err, ErrBacklog) {
			return Response{}, err
		}
		select {
		case <-capacity:
		case <-ctx.Done():
			return Response{}, fmt.Errorf("%w: %w", ErrBacklog, ctx.Err())
		}
	}
	select {
	case o := <-came:
		return o.r, o.err
	case <-ctx.Done():
		return Response{}, fmt.Errorf("%w: %w", ErrTimeout, ctx.Err())
	}
}

// answered reads a response and passes it to the request that waits for it.
func (c *conn) answered(ctl *control) error {
	var into []byte
	c.mu.Lock()
	if a := c.asks.waiting[ctl.id]; a != nil {
		into = a.into
	}
	c.asks.receiving = ctl.body > 0
	c.mu.Unlock()
	body, err := c.body(ctl.body, into)
	if err != nil {
		return err
	}
	c.mu.Lock()
	c.asks.receiving = false
	if len(body) > 0 {
		c.asks.receivedAt = time.Now()
	}
	a := c.asks.waiting[ctl.id]
	if a == nil {
		c.mu.Unlock()
		return fmt.Errorf("response %d matches no request: %w", ctl.id, ErrFrame)
	}
	delete(c.asks.waiting, ctl.id)
	c.asks.bytes -= a.bytes
	close(c.asks.capacity)
	c.asks.capacity = make(chan struct{})
	done := a.done
	c.mu.Unlock()
	if done == nil {
		return nil
	}
	switch ctl.method {
	case statusExpired:
		done(Response{}, ErrTimeout)
	case statusBacklog:
		done(Response{}, ErrBacklog)
	default:
		done(Response{ctl.method, body}, nil)
	}
	return nil
}

// body reads n bytes, into the given memory if they fit.
func (c *conn) body(n int, into []byte) ([]byte, error) {
	if n == 0 {
		return nil, nil
	}
	if c.reader.Buffered() < n {
		c.in.allow(n)
	}
	if n > len(into) {
		return c.grow(n)
	}
	_, err := io.ReadFull(c.reader, into[:n])
	return into[:n], err
}

// asked reads a request from the peer. The link breaks if the peer exceeds its limit of open requests.
func (c *conn) asked(ctl *control) error {
	config := &c.b.peer.links.config
	c.mu.Lock()
	a := &c.asks
	over := len(a.serving) >= config.Requests || a.served > 0 && a.served+ctl.body > config.RequestBytes
	_, twice := c.asks.serving[ctl.id]
	c.mu.Unlock()
	if over || twice {
		return fmt.Errorf("request %d, %d wait: %w", ctl.id, config.Requests, ErrCredit)
	}
	body, err := c.body(ctl.body, nil)
	if err != nil {
		return err
	}
	r := &Request{
		Method: ctl.method, Body: body, conn: c, id: ctl.id, bytes: len(body),
		Deadline: time.Now().Add(time.Duration(ctl.timeout) * time.Millisecond),
	}
	c.mu.Lock()
	c.asks.serving[ctl.id] = r
	c.asks.served += len(body)
	c.mu.Unlock()
	c.b.peer.links.handler.Serve(c.b.peer.node, r)
	return nil
}

// expire times out overdue requests in both directions.
func (c *conn) expire(now time.Time) {
	var late []*Request
	var given []func(Response, error)
	c.mu.Lock()
	answersArrive := c.asks.receiving || now.Sub(c.asks.receivedAt) < c.b.peer.links.config.HeartbeatTimeout
	for _, a := range c.asks.waiting {
		mayBeInTransit := a.into != nil && answersArrive
		if a.done != nil && now.After(a.deadline) && !mayBeInTransit {
			given = append(given, a.done)
			a.into = nil
			a.done = nil // it counts against the limits until the peer answers
		}
	}
	for _, r := range c.asks.serving {
		if now.After(r.Deadline) {
			late = append(late, r)
		}
	}
	c.mu.Unlock()
	for _, r := range late {
		r.Reply(statusExpired, nil)
	}
	for _, done := range given {
		done(Response{}, ErrTimeout)
	}
}

// failAsks fails all open requests.
func (c *conn) failAsks(err error) {
	c.mu.Lock()
	waiting := c.asks.waiting
	c.asks.waiting = map[uint64]*openRequest{}
	c.asks.serving = map[uint64]*Request{}
	close(c.asks.capacity)
	c.asks.capacity = make(chan struct{})
	c.mu.Unlock()
	for _, a := range waiting {
		if a.done != nil {
			a.done(Response{}, fmt.Errorf("%w: %w", ErrUnreachable, err))
		}
	}
}
