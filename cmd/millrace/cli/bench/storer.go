package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// A storer stores offsets for its consumer names round-robin, on its own connection. StoreOffset has no
// response, so the storer regularly queries the last offset to learn that the stores arrived.
type storer struct {
	conn    *client.Conn
	stream  string
	total   *Counters
	refs    []string
	offsets []uint64 // last stored, by reference
	rate    float64  // stores a second; 0: as fast as queries are answered
	every   int      // stores for each query

	turn       int // index of the reference stored last
	unanswered int // stores since the last query
	frames     []byte

	latency                    *hdrhistogram.Histogram
	accepted, wrong, forgotten uint64
}

// storesAtOnce bounds how many stores go into one write.
const storesAtOnce = 256

// tickEvery is how often a rate-limited storer wakes up.
const tickEvery = time.Millisecond

// storers opens the connections and spreads the references over them.
func (r *Runner) storers(ctx context.Context, load *TrackingLoad, result *TrackingResult) ([]*storer, error) {
	conns := min(load.Connections, load.References)
	var list []*storer
	for i := range conns {
		conn, err := client.DialLeader(ctx, r.Config, r.Streams[0])
		if err != nil {
			return nil, fmt.Errorf("connection %d: %w", i+1, err)
		}
		result.Broker = conn.Server.Properties
		s := &storer{
			conn: conn, stream: r.Streams[0], total: &r.Counters, rate: float64(load.StoreRate) / float64(conns),
			every: load.QueryEvery, latency: newHistogram(),
		}
		for ref := i; ref < load.References; ref += conns {
			s.refs = append(s.refs, fmt.Sprintf("consumer-%d", ref))
		}
		s.offsets = make([]uint64, len(s.refs))
		list = append(list, s)
	}
	return list, nil
}

// storeAll runs all storers for span and returns the first failure.
func storeAll(ctx context.Context, storers []*storer, span time.Duration) error {
	if len(storers) == 0 {
		return wait(ctx, span)
	}
	return inParallel(storers, func(s *storer) error { return s.run(ctx, span) })
}

func (s *storer) run(ctx context.Context, span time.Duration) error {
	begin := time.Now()
	sent := 0
	for elapsed := time.Duration(0); elapsed < span; elapsed = time.Since(begin) {
		n := min(storesAtOnce, s.every-s.unanswered)
		if s.rate > 0 {
			n = min(n, 1+int(s.rate*elapsed.Seconds())-sent) // the first store is due at once
		}
		if n <= 0 {
			if err := wait(ctx, tickEvery); err != nil {
				return err
			}
			continue
		}
		if err := s.store(n); err != nil {
			return err
		}
		sent += n
		if s.unanswered < s.every {
			continue
		}
		if err := s.query(ctx); err != nil {
			return err
		}
	}
	if s.unanswered == 0 {
		return nil
	}
	return s.query(ctx)
}

// store stores offsets for the next n references. Like a consumer that keeps up, it stores the end
// of the stream. Each reference's offset always grows.
func (s *storer) store(n int) error {
	s.frames = s.frames[:0]
	confirmed := s.total.Confirmed.Load()
	command := wire.StoreOffset{Stream: s.stream}
	for range n {
		s.turn = (s.turn + 1) % len(s.refs)
		s.offsets[s.turn] = max(s.offsets[s.turn]+1, confirmed)
		command.Reference = s.refs[s.turn]
		command.Offset = s.offsets[s.turn]
		s.frames = wire.Append(s.frames, &command)
	}
	s.unanswered += n
	return s.conn.SendFrames(s.frames)
}

// query reads the last store back. The broker handles a connection's commands in order, so the
// right answer proves that it has handled all earlier stores.
func (s *storer) query(ctx context.Context) error {
	begin := time.Now()
	offset, err := s.conn.QueryOffset(ctx, s.refs[s.turn], s.stream)
	record(s.latency, time.Since(begin), 1)
	switch {
	case err != nil && client.Code(err) == 0:
		return err // no answer
	case err != nil || offset != s.offsets[s.turn]:
		s.wrong++
	default:
		s.accepted += uint64(s.unanswered)
	}
	s.unanswered = 0
	return nil
}

// verify asks for every reference that has stored something.
func (s *storer) verify(ctx context.Context) error {
	for i, ref := range s.refs {
		if s.offsets[i] == 0 {
			continue
		}
		offset, err := s.conn.QueryOffset(ctx, ref, s.stream)
		if err != nil && client.Code(err) == 0 {
			return err
		}
		if err != nil || offset != s.offsets[i] {
			s.forgotten++
		}
	}
	return nil
}

// reading reads a stream to its end.
type reading struct {
	published uint64
	progress  chan bool  // capacity 1; true once all messages were read
	ended     chan error // capacity 1; why the subscription ended

	records, first, gaps uint64
	next                 chunk.Offset
	begun                bool
}

func (r *reading) subscribe(ctx context.Context, conn *client.Conn, stream string) error {
	_, err := conn.Subscribe(ctx, client.ConsumerConfig{
		Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Deliver: r.deliver, Credit: 100,
		Ended: func(err error) { r.ended <- err },
	})
	return err
}

func (r *reading) deliver(d *client.Delivery) {
	if !r.begun {
		r.begun = true
		r.first = uint64(d.Header.BaseOffset)
		r.next = d.Header.BaseOffset
	}
	r.gaps += uint64(d.Header.BaseOffset - r.next)
	r.next = d.Header.Next()
	r.records += uint64(d.Header.Records)
	select {
	case <-r.progress: // discard the unread value
	default:
	}
	r.progress <- r.records >= r.published
}
