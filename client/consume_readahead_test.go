package client

import (
	"context"
	"encoding/binary"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

// serveBacklog fills the stream "s" with a chunk for each message size. It delivers one for each credit, and counts them.
func serveBacklog(t *testing.T, sizes []int) (_ *Client, delivered *atomic.Int64) {
	g := newGroup(t)
	for _, size := range sizes {
		g.stream("s").append(append(binary.BigEndian.AppendUint32(nil, uint32(size)), make([]byte, size)...), 1)
	}
	delivered = new(atomic.Int64)
	chunks := g.stream("s").from(First())
	deliver := func(s *fakeSession, id uint8, credit uint16) bool {
		time.Sleep(time.Microsecond) // so the client can empty its queue, as on a real network
		for range min(int(credit), len(chunks)-int(delivered.Load())) {
			s.deliver(id, chunks[delivered.Add(1)-1])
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
	return g.client(), delivered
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
	})
}
