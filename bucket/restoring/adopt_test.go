package restoring

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/segstore/chunk"
)

type partCounter struct {
	objects.Store
	gets atomic.Int64
}

func (c *partCounter) Get(ctx context.Context, key string, from, length int64) (io.ReadCloser, error) {
	if strings.HasPrefix(key, layout.PartsPrefix) {
		c.gets.Add(1)
	}
	return c.Store.Get(ctx, key, from, length)
}

func TestAdopt(t *testing.T) {
	t.Parallel()
	const three = "part 0 2; part 2 4; part 4 6; "
	for _, row := range []struct {
		name, folder, want string
		partsRead          int64
	}{
		{"empty", "cut 5 0 0 0", "history 0-0, log 0-0, epoch 2", 0},
		{"a remainder", three + "cut 80 0 6 8", "history 0-6, log 6-8, epoch 2 idle=77 writer=8", 0},
		{"no remainder", three + "cut 60 0 6 6", "history 0-6, log 5-6, epoch 2 idle=77 writer=6", 1},
		{"later parts", three + "cut 60 0 6 6; part 6 8; part 8 10", "history 0-10, log 9-10, epoch 2 idle=77 writer=10", 3},
		{"a later part with the remainder", three + "cut 70 0 6 7; part 6 9", "history 0-9, log 8-9, epoch 2 idle=77 writer=9", 1},
		{"an alias that only its definition explains", three + "log 6; cut 60 0 6 6; part 6 8", "history 0-8, log 7-8, epoch 2 idle=77 writer=8", 4},
		{"an upload that overtook another", three + "cut 70 0 6 7; part 9 11", "history 0-6, log 6-7, epoch 2 idle=77 writer=7, lost offsets 7 to 8, 1 left over", 0},
		{"a late upload of an earlier leader", three + "part 6 12; epoch 4; cut 80 0 6 8", "history 0-6, log 6-8, epoch 5 idle=77 writer=8, 1 left over", 0},
		{"a missing part", "part 0 2; part 4 6; cut 80 0 6 8", "history 0-6, log 6-8, epoch 2 idle=77 writer=8, the bucket lacks offsets 2 to 3", 0},
		{"a missing last part", "part 0 2; cut 60 0 6 6", "history 0-6, log 6-6, epoch 2 idle=77 writer=6, the bucket lacks offsets 2 to 5", 0},
		{"a start inside a part", three + "cut 80 3 6 8", "history 3-6, log 6-8, epoch 2 idle=77 writer=8", 1},
		{"all expired", three + "cut 90 9 9 9", "history 9-9, log 9-9, epoch 2 idle=77 writer=9", 0},
		{"no restore point", "part 0 2; part 2 4", "history 0-4, log 3-4, epoch 2 idle=77 writer=4", 2},
		{"a thinned stream is copied", three + "generation 1 4; part 0 6; cut 80 0 6 8", "history 0-6, log 0-8, epoch 2 idle=77 writer=8", 1},
		{"unless it lacks a part", three + "generation 1 4; part 2 6; cut 80 0 6 8", "history 0-6, log 6-8, epoch 2 idle=77 writer=8, the bucket lacks offsets 0 to 1", 0},
		{"an abandoned generation", three + "cut 80 0 6 8; epoch 3; generation 1 4; part 0 9", "history 0-6, log 6-8, epoch 4 idle=77 writer=8", 0},
		{"a higher epoch aside", "cut 20 0 0 2; aside; epoch 7; part 0 4", "history 0-0, log 0-2, epoch 8 idle=77 writer=2", 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			f := write(t, "manifest 0 orders=1; "+row.folder)
			store := &partCounter{Store: f}
			state, err := (&Source{folder: store}).State(t.Context(), Query{Bounds: everything})
			f.must(err)
			p, err := state.Plan(t.Context(), state.Streams[0])
			f.must(err)
			a, err := state.Adopt(t.Context(), p)
			f.must(err)
			next := a.LogFirst
			c, err := a.Scan(t.Context(), func(*archive.Chunk) error {
				next++
				return nil
			})
			f.must(err)
			got := fmt.Sprintf("history %d-%d, log %d-%d, epoch %d", a.Stored.First, a.Stored.Next, a.LogFirst, next, a.Stored.Since)
			for _, q := range c.Sequences {
				got += fmt.Sprintf(" %s=%d", q.PublisherName, q.Sequence)
			}
			for _, d := range a.Damaged {
				got += ", " + d.Error()
			}
			if p.Lost != nil {
				got += ", lost " + p.Lost.String()
			}
			if len(a.Leftovers) > 0 {
				got += fmt.Sprintf(", %d left over", len(a.Leftovers))
			}
			if got != row.want || store.gets.Load() != row.partsRead {
				t.Errorf("\n got %s, from %d parts\nwant %s, from %d", got, store.gets.Load(), row.want, row.partsRead)
			}
			if len(a.Damaged) == 0 && (c.Messages() != uint64(next-c.First) || c.Bytes != chunkBytes*c.Messages()) {
				t.Errorf("the stream has %+v", c.Extent)
			}
			if clock := state.HighestClock(); clock != f.clock || c.Name != "orders" {
				t.Errorf("%q has the clock %d, want %d", c.Name, clock, f.clock)
			}
		})
	}
}

// Readers go on skipping what the old cluster's operator has accepted as lost.
func TestAdopt_keepsAnAcceptedLoss(t *testing.T) {
	t.Parallel()
	f := write(t, "manifest 0 orders=1; part 0 2; part 4 6; cut 80 0 6 8; lease 90 90")
	state, err := (&Source{folder: f}).State(t.Context(), Query{Bounds: everything})
	f.must(err)
	lost := chunk.Holes{{From: 2, To: 4}}
	state.lease.Lost = map[chunk.Incarnation]chunk.Holes{1: lost}
	p, err := state.Plan(t.Context(), state.Streams[0])
	f.must(err)
	a, err := state.Adopt(t.Context(), p)
	f.must(err)
	if got := a.Stored.Damage().Accepted; !slices.Equal(got, lost) || len(a.Damaged) != 1 {
		t.Errorf("the stream accepts %v, and reports %v", got, a.Damaged)
	}
}
