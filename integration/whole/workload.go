package whole

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/internal/wait"
)

const (
	consumerName = "billing"
	// clientAddresses is how many machines the clients know. They learn the others from the cluster.
	clientAddresses = 7
)

// workload is an application that publishes numbered messages to each stream, and consumes them.
type workload struct {
	config  client.Config
	log     *slog.Logger
	began   time.Time
	streams []*streamLoad

	publishing context.Context
	finish     context.CancelFunc // lets each publisher end after its next confirm
	failure    atomic.Pointer[error]

	mu  sync.Mutex // guards ops
	ops []*history.Op
}

// streamLoad is the progress on one stream. Messages are numbered from 1.
type streamLoad struct {
	name      string
	confirmed atomic.Uint64
	finished  atomic.Bool   // the publisher has ended
	processed atomic.Uint64 // the consumer has handled all messages up to this one
}

func startWorkload(n *network, log *sharedLog, streams int, period time.Duration) *workload {
	l := &workload{log: slog.New(slog.NewTextHandler(log, nil)), began: time.Now()}
	l.config.Dial = sockets{n, 0, context.Background()}.DialContext
	for machine := 1; machine <= clientAddresses; machine++ {
		l.config.Addrs = append(l.config.Addrs, address(machine, streamPort))
	}
	l.publishing, l.finish = context.WithCancel(context.Background())
	for i := range streams {
		s := &streamLoad{name: fmt.Sprint("s", i)}
		l.streams = append(l.streams, s)
		go l.run(s, period)
	}
	return l
}

// connect waits for a cluster, however long that takes, and declares a stream.
func (l *workload) connect(stream string) *client.Client {
	ctx := context.Background()
	for ; ; time.Sleep(pollEvery) {
		c, err := client.Open(ctx, l.config, client.Options{Reference: "orders", Patience: time.Hour, Log: l.log})
		if err != nil {
			continue
		}
		if c.DeclareStream(ctx, stream, nil) == nil {
			return c
		}
		_ = c.Close()
	}
}

func (l *workload) run(s *streamLoad, period time.Duration) {
	c := l.connect(s.name)
	go func() {
		l.fail(s, "consumer", c.Consume(context.Background(), s.name, consumerName, func(_ context.Context, m client.Message) error {
			number := l.delivered(consumerName, m)
			s.processed.CompareAndSwap(number-1, number)
			return nil
		}))
	}()
	for last := false; !last; last = !wait.Sleep(l.publishing, period) {
		if !l.publish(c, s) {
			return
		}
	}
	s.finished.Store(l.publish(c, s))
}

func (l *workload) publish(c *client.Client, s *streamLoad) (confirmed bool) {
	number := s.confirmed.Load() + 1
	op := &history.Op{Kind: history.Publish, Start: time.Since(l.began), Result: history.OK, Stream: s.name, Reference: "orders", Messages: span(number)}
	if err := c.Publish(context.Background(), s.name, client.Message{Body: strconv.AppendUint(nil, number, 10)}); err != nil {
		l.fail(s, "publisher", err)
		return false
	}
	l.record(op)
	s.confirmed.Store(number)
	return true
}

// delivered records a message, and returns its number.
func (l *workload) delivered(reader string, m client.Message) uint64 {
	number, _ := strconv.ParseUint(string(m.Body), 10, 64) // nobody has sent 0
	l.record(&history.Op{Kind: history.Deliver, Start: time.Since(l.began), Result: history.OK, Client: reader, Stream: m.Stream, Offset: m.Offset, Messages: span(number)})
	return number
}

func span(number uint64) []history.Span {
	return []history.Span{{Producer: 1, First: number, Count: 1}}
}

func (l *workload) record(op *history.Op) {
	op.End = time.Since(l.began)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ops = append(l.ops, op)
}

func (l *workload) fail(s *streamLoad, who string, err error) {
	l.failure.CompareAndSwap(nil, new(fmt.Errorf("the %s of %s has ended: %w", who, s.name, err)))
}
