package mirror

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// Credit counts chunks, whose sizes are not known beforehand. So the credit only aims at a share of
// flowingBytes. A subscription that would exceed heldBytesMax drops its chunks and starts again.
const (
	heldBytesMax = 96 << 20
	flowingBytes = 16 << 20
	sharesMin    = 4
	creditMax    = 4096
	// firstCredit is 1, because RabbitMQ sends nothing while at most half of the first credit is left.
	firstCredit = 1
)

// memory counts the bytes that one node holds for its mirrors.
type memory struct {
	held        atomic.Int64 // chunks from RabbitMQ
	holders     atomic.Int64
	uncommitted atomic.Int64 // batches that replicas have not answered
}

// allChunks makes RabbitMQ send trailers and tracking chunks too, which hold the publishers'
// sequences and the stored offsets.
var allChunks = map[string]string{"chunk_selector": "all"}

var errOverflow = errors.New("the node holds too many chunks")

// subscription queues the chunks of one stream for its worker.
type subscription struct {
	memory   *memory
	consumer *client.Consumer
	arrived  chan struct{}
	// The worker owns these.
	window, credit int

	mu    sync.Mutex // guards the fields below
	queue []receivedChunk
	held  int64 // bytes that are queued or taken
	ended error
}

func (p *pool) subscribe(ctx context.Context, conn *client.Conn, stream string, from chunk.Offset) (_ *subscription, err error) {
	s := &subscription{memory: p.memory, arrived: make(chan struct{}, 1), window: firstCredit, credit: firstCredit}
	s.consumer, err = openConsumer(ctx, conn, client.ConsumerConfig{
		Stream: stream, Offset: wire.FromOffset(uint64(from)), Properties: allChunks, Credit: firstCredit, ManualCredit: true,
		DeliverRaw: s.deliver, Ended: s.end,
	})
	if err != nil {
		s.discard()
		return nil, p.failed(conn, err)
	}
	return s, nil
}

// deliver decodes and queues a chunk, unless the queue has ended.
func (s *subscription) deliver(raw []byte) {
	s.mu.Lock()
	open := s.ended == nil
	s.mu.Unlock()
	if open {
		s.put(decodeReceived(raw))
	}
}

// put queues a chunk, or ends the queue. A single chunk always fits if the node holds no other.
func (s *subscription) put(c receivedChunk, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch held := s.memory.held.Load(); {
	case s.ended != nil:
	case err != nil:
		s.ended = err
	case held > 0 && held+int64(c.bytes) > heldBytesMax:
		s.ended = errOverflow
	default:
		s.queue = append(s.queue, c)
		s.count(int64(c.bytes))
	}
	wait.Signal(s.arrived)
}

func (s *subscription) end(err error) { s.put(receivedChunk{}, err) }

// count adds to the bytes that the subscription holds. The caller holds the lock.
func (s *subscription) count(bytes int64) {
	before := s.held
	s.held += bytes
	s.memory.held.Add(bytes)
	s.memory.holders.Add(min(s.held, 1) - min(before, 1))
}

// take returns the queued chunks, and why no more will come. It asks for more at once, so that
// they arrive while these are written. The caller must call done when it no longer holds them.
func (s *subscription) take() (chunks []receivedChunk, done func(), ended error) {
	s.mu.Lock()
	chunks = s.queue
	ended = s.ended
	s.queue = nil
	s.mu.Unlock()
	size := 0
	for _, c := range chunks {
		size += c.bytes
	}
	if len(chunks) > 0 && ended == nil {
		if 2*len(chunks) >= s.window {
			s.window *= 2
		}
		s.window = min(s.window, windowMax(size/len(chunks), int(s.memory.holders.Load())))
		s.credit -= len(chunks)
		if s.credit < s.window {
			s.consumer.Credit(uint16(s.window - s.credit))
			s.credit = s.window
		}
	}
	return chunks, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.count(-int64(size))
	}, ended
}

// windowMax returns how many chunks of a size one of so many busy subscriptions may ask for.
func windowMax(chunkBytes, holders int) int {
	chunks := flowingBytes / chunkBytes
	share := chunks / max(holders, sharesMin)
	// With a window of 1, the connection rests while each credit travels. So a second chunk may take
	// the memory share of subscriptions that are not busy.
	floor := 1
	if chunks >= 2*max(holders, 1) {
		floor = 2
	}
	return min(max(share, floor), creditMax)
}

func (s *subscription) discard() {
	s.end(client.ErrClosed)
	_, done, _ := s.take()
	done()
}

func (s *subscription) close(ctx context.Context, conn *client.Conn) {
	s.discard()
	unsubscribe(ctx, conn, s.consumer)
}

// openConsumer subscribes. Like unsubscribe, it waits even after ctx has ended.
func openConsumer(ctx context.Context, conn *client.Conn, config client.ConsumerConfig) (*client.Consumer, error) {
	return whileReceiving(context.WithoutCancel(ctx), conn, func(ctx context.Context) (*client.Consumer, error) { return conn.Subscribe(ctx, config) })
}

// unsubscribe ends a subscription, and closes the whole connection if RabbitMQ does not answer. It waits even after
// ctx has ended, because other streams go on using the connection and may reuse the subscription's id.
func unsubscribe(ctx context.Context, conn *client.Conn, c *client.Consumer) {
	_, err := whileReceiving(context.WithoutCancel(ctx), conn, func(ctx context.Context) (struct{}, error) { return struct{}{}, c.Close(ctx) })
	if errors.Is(err, context.DeadlineExceeded) {
		conn.Abort()
	}
}

// streamObservation is what one look at a stream has shown.
type streamObservation struct {
	headers []chunk.Header
	shared  bool // the connection may lead to a lagging replica instead of the leader
}

// peek returns the headers of the first chunks at an offset, up to credit. RabbitMQ sends those that
// exist before it answers the next request, which here is the check that it still leads the stream.
func (p *pool) peek(ctx context.Context, conn *client.Conn, config client.ConsumerConfig) (seen streamObservation, _ error) {
	headers := make(chan chunk.Header, config.Credit)
	config.ManualCredit = true
	config.DeliverRaw = func(raw []byte) {
		if h, err := chunk.DecodeClient(raw); err == nil && len(headers) < cap(headers) {
			headers <- h
		}
	}
	consumer, err := openConsumer(ctx, conn, config)
	if err != nil {
		return seen, p.failed(conn, err)
	}
	defer unsubscribe(ctx, conn, consumer)
	leader, err := p.leaderOf(ctx, conn, config.Stream)
	if err != nil {
		return seen, err
	}
	misnamed := p.misnamed.Load()
	if leader.addr != conn.Server.AdvertisedAddr && !misnamed {
		return seen, sourceFailed(errors.New("the stream's leader has moved to " + leader.addr))
	}
	seen = streamObservation{make([]chunk.Header, len(headers)), leader.shared || misnamed}
	for i := range seen.headers {
		seen.headers[i] = <-headers
	}
	return seen, nil
}

// firstOffset returns the offset of a stream's first message. It tries again on a connection of
// its own if the connection breaks, because another stream may have caused that.
func (p *pool) firstOffset(ctx context.Context, stream string) (chunk.Offset, error) {
	return p.findOffset(ctx, stream, p.firstOn)
}

// messagesEnd returns the offset after a stream's last message, or 0 if it has none.
func (p *pool) messagesEnd(ctx context.Context, stream string) (chunk.Offset, error) {
	return p.findOffset(ctx, stream, func(ctx context.Context, conn *client.Conn, stream string) (chunk.Offset, error) {
		seen, err := p.peek(ctx, conn, client.ConsumerConfig{Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetLast}, Credit: 1})
		if len(seen.headers) == 0 {
			return 0, err
		}
		return seen.headers[0].Next(), nil
	})
}

// findOffset calls find with a shared connection to a stream's leader, and with one of its own if that breaks.
func (p *pool) findOffset(ctx context.Context, stream string, find func(context.Context, *client.Conn, string) (chunk.Offset, error)) (offset chunk.Offset, err error) {
	for _, lane := range []lane{looking, alone} {
		var conn *client.Conn
		if conn, err = p.leaderIn(ctx, stream, lane); err != nil {
			return 0, err
		}
		offset, err = find(ctx, conn, stream)
		p.release(conn)
		if err == nil || conn.Err() == nil {
			break
		}
		err = explainClose(conn, lane, err)
	}
	return offset, err
}

// firstOn returns the offset of a stream's first message. If retention has left only tracking
// chunks, it returns the offset of the first of those. It returns 0 for an empty stream.
func (p *pool) firstOn(ctx context.Context, conn *client.Conn, stream string) (chunk.Offset, error) {
	config := client.ConsumerConfig{Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Credit: 1}
	seen, err := p.peek(ctx, conn, config)
	if err == nil && len(seen.headers) == 0 {
		config.Properties = allChunks
		seen, err = p.peek(ctx, conn, config)
	}
	if len(seen.headers) == 0 {
		return 0, err
	}
	return min(seen.headers[0].BaseOffset, chunk.CopiedOffsetMax), nil
}

var errHugeChunk = errors.New("the source has a chunk above 256 MiB, which a feed does not take; copy the stream's folder, and use millrace stream import FOLDER NAME")

// explainClose returns errHugeChunk if a connection has ended at such a chunk, and had only one stream.
func explainClose(conn *client.Conn, lane lane, err error) error {
	if lane == alone && errors.Is(conn.Err(), wire.ErrFrameTooLarge) {
		return errHugeChunk
	}
	return err
}
