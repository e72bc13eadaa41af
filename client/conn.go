package client

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// Conn is an open connection. It is safe for concurrent use. A callback must not call a method that
// waits for a response.
type Conn struct {
	Server Server

	cfg Config
	raw *Raw

	writing wait.Mutex // held while frames are written
	wrote   atomic.Bool

	// urgent holds the frames that sendSoon has queued. wake signals sendLoop to write them.
	urgentMu sync.Mutex
	urgent   []byte
	wake     chan struct{}

	// closing is set when the owner closes the connection. Any later failure is reported as
	// ErrClosed.
	closing atomic.Bool

	mu          sync.Mutex // guards what follows, and the choice of ids
	correlation uint32
	pending     map[uint32]chan wire.Command
	err         error // why done is closed
	done        chan struct{}
	loops       sync.WaitGroup

	publishers [256]atomic.Pointer[Publisher]
	consumers  [256]atomic.Pointer[Consumer]

	// Only the reading goroutine uses these. It reuses them for every frame.
	confirm wire.PublishConfirm
	refused wire.PublishError
	deliver wire.Deliver
}

// Close tells the broker and closes the connection. It returns nil if the connection has already
// ended.
func (c *Conn) Close() error {
	defer c.loops.Wait()
	if c.Err() != nil {
		return nil
	}
	c.closing.Store(true)
	ctx, cancel := context.WithTimeout(context.Background(), c.cfg.Timeout)
	defer cancel()
	id := c.nextID()
	_, err := c.call(ctx, id, &wire.Close{Correlation: id, Code: wire.CodeOK, Reason: "OK"})
	c.fail(ErrClosed)
	return err
}

// quickCloseTimeout is how long closeQuickly waits for the broker.
const quickCloseTimeout = time.Second

// closeQuickly is Close for a broker that may not answer.
func (c *Conn) closeQuickly() {
	defer time.AfterFunc(quickCloseTimeout, func() { c.fail(ErrClosed) }).Stop()
	_ = c.Close() // the connection is being discarded
}

// Abort drops the connection without telling the broker, as a killed process would.
func (c *Conn) Abort() {
	c.closing.Store(true)
	c.fail(ErrClosed)
	c.loops.Wait()
}

// Done is closed when the connection has ended; Err then says why.
func (c *Conn) Done() <-chan struct{} { return c.done }

// Err is nil while the connection lives.
func (c *Conn) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// fail ends the connection with its publishers and consumers. Only the first error is kept.
func (c *Conn) fail(err error) {
	if c.closing.Load() {
		err = ErrClosed
	}
	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		return
	}
	c.err = err
	close(c.done)
	c.mu.Unlock()
	c.raw.Close()
	for i := range c.publishers {
		if p := c.publishers[i].Load(); p != nil {
			p.end(err)
		}
		if s := c.consumers[i].Load(); s != nil {
			s.end(err)
		}
	}
}

// write sends whole frames. It waits while the broker does not read.
func (c *Conn) write(frames []byte) error {
	c.writing.Lock()
	_, err := c.raw.Write(frames)
	c.writing.Unlock()
	c.wrote.Store(true)
	if err != nil {
		c.fail(err)
		return c.Err()
	}
	return nil
}

// SendCommand sends a command that is not answered, or whose answer is dropped.
func (c *Conn) SendCommand(command wire.Command) error { return c.write(wire.Append(nil, command)) }

// SendFrames sends frames that the caller has encoded with wire.Append, all in
// one write.
func (c *Conn) SendFrames(frames []byte) error { return c.write(frames) }

func (c *Conn) nextID() uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.correlation = (c.correlation + 1) & 0x7fffffff
	return c.correlation
}

// call sends a request with the correlation id and waits for the answer.
func (c *Conn) call(ctx context.Context, id uint32, request wire.Command) (wire.Command, error) {
	if _, set := ctx.Deadline(); !set {
		bounded, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
		defer cancel()
		ctx = bounded
	}
	answer := make(chan wire.Command, 1)
	c.mu.Lock()
	c.pending[id] = answer
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		delete(c.pending, id)
		c.mu.Unlock()
	}()
	if err := c.write(wire.Append(nil, request)); err != nil {
		return nil, fmt.Errorf("%s: %w", request.Key(), err)
	}
	select {
	case a := <-answer:
		return a, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("%s: no answer: %w", request.Key(), ctx.Err())
	case <-c.done:
	}
	select { // the answer may have come just before the end
	case a := <-answer:
		return a, nil
	default:
		return nil, fmt.Errorf("%s: %w", request.Key(), c.Err())
	}
}

// read is the reading goroutine.
func (c *Conn) read() {
	for {
		payload, err := c.raw.Next()
		if err == nil {
			err = c.receive(payload)
		}
		if err != nil {
			c.fail(err)
			return
		}
	}
}

// receive handles one frame. It does not allocate for the frequent kinds.
func (c *Conn) receive(payload []byte) error {
	switch key, _ := wire.Header(payload); key {
	case wire.KeyPublishConfirm:
		if err := c.confirm.Decode(payload); err != nil {
			return err
		}
		if p := c.publishers[c.confirm.PublisherID].Load(); p != nil && p.declared.Load() {
			p.confirmed(c.confirm.IDs)
		}
		return nil
	case wire.KeyPublishError:
		if err := c.refused.Decode(payload); err != nil {
			return err
		}
		if p := c.publishers[c.refused.PublisherID].Load(); p != nil && p.declared.Load() {
			p.refused(c.refused.Errors)
		}
		return nil
	case wire.KeyDeliver:
		if err := c.deliver.Decode(payload); err != nil {
			return err
		}
		if s := c.consumers[c.deliver.SubscriptionID].Load(); s != nil {
			return s.receiveInOrder(&c.deliver)
		}
		return nil
	}
	command, err := wire.FromServer(payload)
	if err != nil {
		return err
	}
	return c.receiveCommand(command, payload)
}

func (c *Conn) receiveCommand(command wire.Command, payload []byte) error {
	switch x := command.(type) {
	case *wire.Heartbeat:
	case *wire.CreditResponse:
		if s := c.consumers[x.SubscriptionID].Load(); s != nil && s.cfg.CreditRefused != nil {
			s.cfg.CreditRefused(x.Code)
		}
	case *wire.MetadataUpdate:
		c.streamGone(x)
	case *wire.ConsumerUpdate:
		if s := c.consumers[x.SubscriptionID].Load(); s != nil {
			s.receiveUpdate(x)
		} else {
			c.sendSoon(&wire.ConsumerUpdateResponse{Correlation: x.Correlation, Code: wire.CodeOK})
		}
	case *wire.Close:
		_ = c.raw.SetDeadline(time.Now().Add(time.Second))
		_ = c.SendCommand(&wire.Response{To: wire.KeyClose, Correlation: x.Correlation, Code: wire.CodeOK})
		return &ClosedError{Code: x.Code, Reason: x.Reason}
	default:
		if !command.Key().IsAnswer() {
			return fmt.Errorf("unexpected %s", command.Key())
		}
		id := binary.BigEndian.Uint32(payload[wire.HeaderSize:])
		c.mu.Lock()
		waiting := c.pending[id]
		delete(c.pending, id)
		c.mu.Unlock()
		if waiting != nil {
			waiting <- command
		}
	}
	return nil
}

// streamGone ends the publishers and consumers of a stream that has become unavailable.
func (c *Conn) streamGone(m *wire.MetadataUpdate) {
	err := fmt.Errorf("%w: %q", ErrStreamUnavailable, m.Stream)
	var ends []func(error) // called after the search, which must not find the successors that they start
	for i := range c.publishers {
		if p := c.publishers[i].Load(); p != nil && p.cfg.Stream == m.Stream {
			c.publishers[i].CompareAndSwap(p, nil)
			ends = append(ends, p.end)
		}
		if s := c.consumers[i].Load(); s != nil && s.cfg.Stream == m.Stream {
			s.abandon(uint8(i))
			ends = append(ends, s.end)
		}
	}
	for _, end := range ends {
		end(err)
	}
	if c.cfg.MetadataUpdate != nil {
		c.cfg.MetadataUpdate(m.Stream, m.Code)
	}
}

// sendSoon queues a command for sendLoop, so that the reading goroutine never blocks on a write.
func (c *Conn) sendSoon(command wire.Command) {
	c.urgentMu.Lock()
	c.urgent = wire.Append(c.urgent, command)
	c.urgentMu.Unlock()
	wait.Signal(c.wake)
}

// sendLoop is the goroutine that sends queued commands and heartbeats.
func (c *Conn) sendLoop() {
	var ticks <-chan time.Time
	if c.Server.Heartbeat > 0 {
		ticker := time.NewTicker(c.Server.Heartbeat / 2)
		defer ticker.Stop()
		ticks = ticker.C
	}
	var frames []byte
	for {
		select {
		case <-c.done:
			return
		case <-c.wake:
			c.urgentMu.Lock()
			frames, c.urgent = c.urgent, frames[:0]
			c.urgentMu.Unlock()
			if c.write(frames) != nil {
				return
			}
		case <-ticks:
			if !c.wrote.Swap(false) && c.SendCommand(&wire.Heartbeat{}) != nil {
				return
			}
		}
	}
}

// Received returns the number of bytes that have come from the broker. It also grows within a large frame.
func (c *Conn) Received() uint64 { return c.raw.received.Load() }

// silentMax is how many half heartbeat intervals may pass without a byte from the
// broker.
const silentMax = 4

// watchSilence fails the connection once the broker has been silent for too long. It needs its own timer,
// because a hung broker also stops reading, which blocks sendLoop in write.
//
// Nothing reads the socket while a callback runs. That time counts only if a write is stuck too,
// because the callback itself may be the writer.
func (c *Conn) watchSilence(silent int) {
	time.AfterFunc(c.Server.Heartbeat/2, func() {
		silent++
		if c.raw.heard.Swap(false) || c.raw.waits.Load() == 0 {
			silent = 0
		}
		switch {
		case silent > silentMax:
			c.fail(ErrSilent)
		case c.Err() == nil:
			c.watchSilence(silent)
		}
	})
}

// freeID puts x under the lowest id that is free.
func freeID[T any](c *Conn, in *[256]atomic.Pointer[T], x *T) (uint8, error) {
	for i := range in {
		if in[i].CompareAndSwap(nil, x) {
			return uint8(i), nil
		}
	}
	return 0, ErrIDs
}
