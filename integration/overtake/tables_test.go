package overtake

import (
	"bytes"
	"fmt"
	"path"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/tables"
	"github.com/millrace/millrace/internal/packed"
	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/segstore/segfile"
)

// TestOvertake_commitsDuringRounds: groups flood a compact topic with commits while its replicas clean it. Each replica
// must keep the bound (I22) and the table (T1), and retention must delete what it does in a topic without commits (I21).
func TestOvertake_commitsDuringRounds(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name                         string
		keys                         int
		retainBytes, tombstoneMillis int64
	}{{"the table fits its limit", 3000, 1_000_000, 15_000}, {"new keys exceed the limit", 1 << 30, 600_000, 86_400_000}} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			const groups, metadataBytes = 10, 2000
			settings := replication.Settings{RetainBytes: row.retainBytes, RetainAtLeast: true, Log: segstore.Config{
				SegmentBytes: 100_000, Cleaning: plan.CleanerConfig{On: true, UnitMillis: 7 * 86_400_000, TombstoneMillis: row.tombstoneMillis, DirtyRatio: 0.1},
			}}
			flooded := newWorld(t, 0).addReplicated("table", settings, groups)
			quiet := newWorld(t, 0).add("table", settings, 0)
			writer := tables.Writer{Keys: row.keys, ValueBytes: messageBytes}
			rounds := scaletest.Pick(700, 10_000)
			for range rounds {
				records := nextRecords(t, &writer, 20)
				for _, s := range []*stream{flooded, quiet} {
					s.replica.Publish(&replication.Batch{Publisher: s.publisher, Sink: s, IDs: make([]uint64, len(records.ends)), Data: records.data, Ends: records.ends})
					s.run(100 * time.Millisecond)
				}
				flooded.commitAll(metadataBytes)
				flooded.sampledEverywhere()
			}
			quiet.run(time.Minute)
			flooded.run(time.Minute)
			first := quiet.replica.Stats().Log.First
			if deletes := row.keys > rounds*20; deletes != (first > 0) {
				t.Errorf("without commits, the topic begins at offset %d", first)
			}
			for _, r := range flooded.replicas() {
				r.sampled()
				st := r.replica.Stats().Log
				// A follower merges other units than its leader, and may then keep more.
				if st.First > first || r == flooded && st.First != first {
					t.Errorf("%s: retention has deleted up to offset %d, and without commits up to %d (I21)", r.id, st.First, first)
				}
				if err := writer.Written().Check(r.messages(), uint64(st.First), uint64(len(writer.Written()))); err != nil {
					t.Errorf("%s: %v", r.id, err)
				}
				for i, name := range flooded.names {
					r.wantCommit(name, flooded.stored[i], metadataBytes)
				}
				if st.Backlog.Rounds < 5 || int64(rounds*groups*metadataBytes) < 3*r.worst.bound {
					t.Errorf("%s: too little happened: %d rounds under a bound of %d bytes", r.id, st.Backlog.Rounds, r.worst.bound)
				}
				t.Logf("FIGURE overtake %d commits during %d rounds, %s: %s", rounds*groups, st.Backlog.Rounds, r.id, r)
			}
		})
	}
}

// entries are the simple entries of a batch.
type entries struct {
	data []byte
	ends []uint32
}

func nextRecords(t *testing.T, writer *tables.Writer, count int) (all entries) {
	var records []packedtest.Record
	for range count {
		m := writer.Next()
		records = append(records, packedtest.Record{Key: m.Key, Value: m.Value})
	}
	plain, err := packed.Plain(nil, new(packedtest.Content(0, 0, packedtest.Entry(chunk.CompressionNone, records...))))
	harness.Must(t, err)
	all.data = plain.Data
	end := 0
	for walk := plain.Walk(); walk.Next(); {
		end += len(walk.Entry().Raw)
		all.ends = append(all.ends, uint32(end))
	}
	return all
}

// messages reads the replica's whole log.
func (s *stream) messages() (all []tables.Message) {
	s.t.Helper()
	log, _ := s.replica.Inspect()
	r := log.AttachLSN(log.LogStart().LSN)
	defer r.Close()
	r.VerifyAll()
	for {
		v, ok, err := r.Next(log.Commit())
		harness.Must(s.t, err)
		if !ok {
			return all
		}
		if v.Header.Type == chunk.User {
			all, err = tables.AppendChunk(all, new(chunk.ContentOf(&v.Header, v.Head, bytes.Clone(v.Data))))
			harness.Must(s.t, err)
		}
		v.Release()
	}
}

// listedBytes sums the files that the log consists of, without their footers.
func (s *stream) listedBytes() (n int64) {
	s.t.Helper()
	files, err := s.disk.List(path.Join("data/streams", fmt.Sprintf("%s-%s", segfile.Hash(s.about.Name), s.about.Incarnation)))
	harness.Must(s.t, err)
	sizes := map[string]int64{}
	for _, f := range files {
		sizes[f.Name] = f.Size
	}
	log, _ := s.replica.Inspect()
	for _, x := range log.Segments() {
		n += sizes[segfile.SegmentFile(x.Name())]
		if x.Sealed {
			n -= x.FileSize() - x.Size
		}
	}
	return n
}
