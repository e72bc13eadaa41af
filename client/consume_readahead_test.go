package client

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

// serveBacklog fills the stream "s" with a chunk for each message size. It delivers one for each credit, and counts them.
func serveBacklog(t *testing.T, sizes []int) (_ *Client, delivered *atomic.Int64) {
	g := newGroup(t)
	delivered = g.deliverByCredit(sizes, time.Microsecond) // so the client can empty its queue, as on a real network
	return g.client(), delivered
}

// deliverByCredit gives the same backlog to each connection.
func (g *group) deliverByCredit(sizes []int, latency time.Duration) (delivered *atomic.Int64) {
	for _, size := range sizes {
		g.stream("s").append(append(binary.BigEndian.AppendUint32(nil, uint32(size)), make([]byte, size)...), 1)
	}
	delivered = new(atomic.Int64)
	chunks := g.stream("s").from(First())
	next := map[*fakeSession]int{}
	deliver := func(s *fakeSession, id uint8, credit uint16) bool {
		time.Sleep(latency)
		for range min(int(credit), len(chunks)-next[s]) {
			delivered.Add(1)
			s.deliver(id, chunks[next[s]])
			next[s]++
		}
		return true
	}
	g.answerTo(wire.KeySubscribe, func(s *fakeSession, c wire.Command) bool {
		q := c.(*wire.Subscribe)
		s.ok(q, q.Correlation)
		return deliver(s, q.SubscriptionID, q.Credit)
	})
	g.answerTo(wire.KeyCredit, func(s *fakeSession, c wire.Command) bool {
		q := c.(*wire.Credit)
		return deliver(s, q.SubscriptionID, q.Credit)
	})
	return delivered
}

func TestConsumeBatch_fillsUpWithinABound(t *testing.T) {
	const large = 512 << 10
	for name, c := range map[string]struct {
		sizes      []int
		from, full int // the batches that begin at this offset or later have this size, except for the last
	}{
		"small":             {sizes: slices.Repeat([]int{1}, 4500), from: 1, full: batchSizeDefault},
		"large after small": {sizes: append(slices.Repeat([]int{1}, 1500), slices.Repeat([]int{large}, 70)...), from: 1500, full: batchBytesMax / large},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, delivered := serveBacklog(t, c.sizes)
				defer client.Close()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if err := client.ConsumeBatch(ctx, "s", "", BatchOptions{}, func(_ context.Context, batch []Message) error {
					time.Sleep(3 * time.Second)
					first := int(batch[0].Offset)
					next := first + len(batch)
					if ahead := int(delivered.Load()) - max(next, c.from); ahead > c.full+readerCredit {
						t.Errorf("%d messages wait at offset %d", ahead, next)
					}
					if next < len(c.sizes) && first >= c.from && len(batch) != c.full {
						t.Errorf("the batch at offset %d has %d messages", first, len(batch))
					}
					if next == len(c.sizes) || t.Failed() {
						cancel()
					}
					return nil
				}); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// A sink may recognise a repeated batch by its first offset. It would store the second half of a split batch twice.
func TestConsumeBatch_retriesTheSameBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const backlog = 1500
		client, _ := serveBacklog(t, slices.Repeat([]int{1}, backlog))
		defer client.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		var log strings.Builder
		client.options.Log = slog.New(slog.NewTextHandler(&log, nil))
		var next uint64
		largest := 0
		sizes := map[uint64]int{} // by first offset
		err := client.ConsumeBatch(ctx, "s", "", BatchOptions{Retry: true}, func(_ context.Context, batch []Message) error {
			size, repeated := sizes[batch[0].Offset]
			if !repeated {
				sizes[batch[0].Offset] = len(batch)
				return context.DeadlineExceeded
			}
			if len(batch) != size || batch[0].Offset != next {
				t.Errorf("%d messages at offset %d come again as %d at %d", size, next, len(batch), batch[0].Offset)
			}
			largest = max(largest, size)
			if next += uint64(len(batch)); next == backlog {
				cancel()
			}
			return nil
		})
		if err != nil || next != backlog || largest < backlog/3 {
			t.Errorf("%d messages are done, in batches of up to %d: %v", next, largest, err)
		}
		if !strings.Contains(log.String(), "BatchOptions.Size") {
			t.Errorf("the log does not say how to get smaller batches: %s", &log)
		}
	})
}

// W1. The handler of one partition hangs, and keeps its share of the budget.
func TestConsumeBatch_partitionsShareOneBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const width, size, backlog = 16, 32 << 10, 300
		g, names := newWideGroup(t, width)
		delivered := g.deliverByCredit(slices.Repeat([]int{size}, backlog), 0)
		client := g.client()
		defer client.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		var handled atomic.Int64
		err := client.ConsumeBatch(ctx, "all", "", BatchOptions{}, func(_ context.Context, batch []Message) error {
			if batch[0].Stream == names[0] {
				<-ctx.Done()
				return nil
			}
			time.Sleep(time.Second)
			const most = callBytesMax + width*2*(readAheadBytesMin+(readerCredit+1)*size)
			if held := (delivered.Load() - handled.Load()) * size; held > most {
				return fmt.Errorf("the call holds %d bytes, want at most %d", held, most)
			}
			if handled.Add(int64(len(batch))) == (width-1)*backlog {
				cancel()
			}
			return nil
		})
		if err != nil || handled.Load() != (width-1)*backlog {
			t.Errorf("%d messages are done: %v", handled.Load(), err)
		}
	})
}

// newWideGroup has the super stream "all".
func newWideGroup(t *testing.T, width int) (g *group, names []string) {
	g = newGroup(t)
	for i := range width {
		names = append(names, fmt.Sprint("all-", i))
		g.stream(names[i])
	}
	g.answerTo(wire.KeyPartitions, func(s *fakeSession, q wire.Command) bool {
		s.send(&wire.PartitionsResponse{Correlation: q.(*wire.Partitions).Correlation, Code: wire.CodeOK, Streams: wire.StringsOf(names...)})
		return true
	})
	return g, names
}

// W1. Full batches on all partitions exceed the budget, so only Linger gives them.
func TestConsumeBatch_lingerFillsBatchesAboveTheBudget(t *testing.T) {
	const width, size, full, batches = 48, 32 << 10, 50, 4
	for _, linger := range []time.Duration{0, 2 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			g, _ := newWideGroup(t, width)
			g.deliverByCredit(slices.Repeat([]int{size}, batches*full), 0)
			client := g.client()
			defer client.Close()
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			var handled, calls atomic.Int64
			err := client.ConsumeBatch(ctx, "all", "", BatchOptions{Size: full, Linger: linger}, func(_ context.Context, batch []Message) error {
				time.Sleep(time.Second)
				calls.Add(1)
				if handled.Add(int64(len(batch))) == width*batches*full {
					cancel()
				}
				return nil
			})
			if allFull := calls.Load() == width*batches; err != nil || allFull != (linger > 0) {
				t.Errorf("with a Linger of %v, %d messages come in %d batches: %v", linger, handled.Load(), calls.Load(), err)
			}
		})
	}
}
