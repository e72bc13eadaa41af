package replication

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

func (f *fixture) restore(chunks ...chunk.Content) error {
	done := make(chan error, 1)
	f.replica.BeginRestore(&RestoreBatch{Chunks: chunks}, func(err error) { done <- err })
	return <-done
}

func TestRestore_holesAndSharedChunks(t *testing.T) {
	one := func(base, gap chunk.Offset) chunk.Content {
		return chunk.Content{BaseOffset: base, Hole: gap, Entries: 1, Records: 1, Data: chunk.AppendSimple(nil, []byte(base.String()))}
	}
	shared := func(base chunk.Offset) chunk.Content {
		c := one(base, 0)
		c.Entries = 2
		c.Records = 3
		c.Data = chunk.AppendSubBatch(c.Data, chunk.CompressionGzip, 2, 9, []byte("zip"))
		return c
	}
	f := newFixture(t, vfstest.NewMem(), "data", func(f *fixture) { f.stream.Settings.Restoring = true })
	f.lead(1)
	f.must(f.restore(one(0, 0)))
	for _, c := range []chunk.Content{one(5, 0), one(5, 3), one(5, 5), one(5, 6)} {
		if err := f.restore(c); !errors.Is(err, ErrRestoreBatch) {
			t.Fatalf("a hole of %d where 4 offsets are missing: %v", c.Hole, err)
		}
	}
	for range 2 {
		f.must(f.restore(one(5, 4), shared(6), one(1<<40, 1<<40-9)))
	}
	f.wantRecords("0", "5", "6", "zip", chunk.Offset(1<<40).String())
	if st := f.replica.Stats(); st.Messages != 6 || st.Next != 1<<40+1 || f.replica.Count(3, 100) != 4 {
		t.Errorf("%d messages up to offset %d, and %d from 3 to 100", st.Messages, st.Next, f.replica.Count(3, 100))
	}
}

func TestPublish_subBatchesShareChunks(t *testing.T) {
	f := newFixture(t, vfstest.NewMem(), "data")
	f.lead(1)
	f.publish(f.declare(""), message{body: "zip", batch: 2}, message{body: "x"}, message{body: "zip", batch: 1})
	if got := f.replica.Stats().Chunks; got != 1 {
		t.Fatalf("%d chunks, want 1", got)
	}
}

// thinnedContent has one message at base, after removed ones from start on.
func thinnedContent(start, base, horizon, purge chunk.Offset) chunk.Content {
	return chunk.Content{
		BaseOffset: base, Hole: base - start, Entries: 1, Records: 1, Data: chunk.AppendSimple(nil, []byte(base.String())),
		Thin: chunk.Thin{Horizon: horizon, Purge: purge},
	}
}

// A stripped chunk would mean that the log's tracking is unknown, and such a replica can't lead (F9).
func TestRestore_thinnedChunksKeepTheLeader(t *testing.T) {
	f := newFixture(t, vfstest.NewMem(), "data", func(f *fixture) { f.stream.Settings.Restoring = true })
	f.lead(1)
	f.must(f.restore(thinnedContent(0, 2, 6, 1), thinnedContent(3, 5, 6, 4)))
	point, err := Await(t.Context(), f.replica.BeginRestorePoint)
	if err != nil || point.Next != 6 || f.replica.Stats().Log.Cleaned.Horizon != 6 {
		t.Fatalf("the restore point is %+v: %v", point, err)
	}
}

func TestRestore_refusesAMissedTombstone(t *testing.T) {
	f := newFixture(t, vfstest.NewMem(), "data", func(f *fixture) { f.stream.Settings.Restoring = true })
	f.lead(1)
	f.must(f.restore(thinnedContent(0, 0, 0, 0)))
	if err := f.restore(thinnedContent(1, 3, 4, 2)); !errors.Is(err, ErrRestoreBatch) || !errors.Is(err, chunk.ErrTombstonePurged) {
		t.Fatalf("T4: %v", err)
	}
	f.must(f.restore(thinnedContent(1, 3, 4, 0)))
}
