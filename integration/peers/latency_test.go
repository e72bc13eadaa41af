package peers

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/bench"
	"github.com/millrace/millrace/integration/speed"
)

// pace sends l.Messages at l.Rate. As in `millrace bench`, each body starts with the time at which
// it was due.
func pace(ctx context.Context, l bench.Load, send func(i int, body []byte) error) error {
	var timer bench.Timer
	defer timer.Close()
	begin := time.Now()
	for i := range int(l.Messages) {
		due := begin.Add(time.Duration(i) * time.Second / time.Duration(l.Rate))
		body := make([]byte, l.Size)
		binary.BigEndian.PutUint64(body, uint64(due.UnixNano()))
		if err := timer.Until(ctx, due); err != nil {
			return err
		}
		if err := send(i, body); err != nil {
			return err
		}
	}
	return nil
}

// arrivals collects the latencies of messages, in milliseconds.
type arrivals struct {
	mu        sync.Mutex // guards latencies
	latencies []float64
	expected  int
	complete  chan struct{}
}

func newArrivals(expected int) *arrivals {
	return &arrivals{latencies: make([]float64, 0, expected), expected: expected, complete: make(chan struct{})}
}

func dueTime(body []byte) int64 { return int64(binary.BigEndian.Uint64(body)) }

// add records a message that was due at a time in Unix nanoseconds.
func (a *arrivals) add(due int64) {
	late := time.Since(time.Unix(0, due))
	a.mu.Lock()
	defer a.mu.Unlock()
	a.latencies = append(a.latencies, 1000*late.Seconds())
	if len(a.latencies) == a.expected {
		close(a.complete)
	}
}

// await waits for all expected messages.
func (a *arrivals) await(ctx context.Context) (bench.Latency, error) {
	select {
	case <-a.complete:
	case <-ctx.Done():
		return bench.Latency{}, fmt.Errorf("wait for the messages: %w", ctx.Err())
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return bench.Latency{P50: speed.Median(a.latencies), P99: speed.Quantile(a.latencies, 0.99), P9: speed.Quantile(a.latencies, 0.999)}, nil
}
