package replication

import (
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
)

func newMirror(t *testing.T, m *vfstest.Mem) *fixture {
	f := newFixture(t, m, "/data", func(f *fixture) { f.stream.Settings.Mirror = true })
	f.lead(1)
	return f
}

func (f *fixture) mirror(batch MirrorBatch) error {
	done := make(chan error, 1)
	f.replica.BeginMirror(&batch, func(err error) { done <- err })
	return <-done
}

func (f *fixture) mirrorEnd() (end *MirrorEnd) {
	done := make(chan error, 1)
	f.replica.BeginMirrorEnd(func(e *MirrorEnd, err error) {
		end = e
		done <- err
	})
	f.must(<-done)
	return end
}

// copied is the batch with the nth message, from 1 on. It has the offset 2n−1, after an offset gap.
func copied(n uint64) MirrorBatch {
	content := chunk.Content{
		BaseOffset: chunk.Offset(2*n - 1), Hole: 1, Timestamp: chunk.Timestamp(n), Entries: 1, Records: 1, Data: chunk.AppendSimple(nil, []byte("m")),
	}
	return MirrorBatch{Epoch: 1, Next: content.Start(), Chunks: []MirrorChunk{{Content: content, Sequences: []tracking.SequenceUpdate{{Ref: "p", Sequence: n}}}}}
}

func TestMirror_refusesBadBatches(t *testing.T) {
	f := newMirror(t, vfstest.NewMem())
	f.must(f.mirror(copied(1)))
	for name, spoil := range map[string]func(*MirrorBatch){
		"another end":                func(b *MirrorBatch) { b.Next++ },
		"a missing chunk":            func(b *MirrorBatch) { b.Chunks[0].Hole = 0 },
		"an earlier time":            func(b *MirrorBatch) { b.Chunks[0].Timestamp = 0 },
		"wrong entries":              func(b *MirrorBatch) { b.Chunks[0].Records++ },
		"a truncated entry":          func(b *MirrorBatch) { b.Chunks[0].Data = b.Chunks[0].Data[:4] },
		"a bad filter after staging": func(b *MirrorBatch) { f.must(b.Chunks[0].Stage()); b.Chunks[0].Filter = []byte{1} },
		"a publisher twice":          func(b *MirrorBatch) { b.Chunks[0].Sequences = append(b.Chunks[0].Sequences, b.Chunks[0].Sequences...) },
		"no publisher":               func(b *MirrorBatch) { b.Sequences = []tracking.SequenceUpdate{{}} },
		"too long metadata": func(b *MirrorBatch) {
			b.Offsets = []TrackingChange{{Reference: "g", Metadata: strings.Repeat("x", 4097)}}
		},
		"a stream publisher's batches": func(b *MirrorBatch) { b.Chunks[0].Sequences[0].Batches[0].Count = 1 },
		"batches before the first sequence": func(b *MirrorBatch) {
			b.Sequences = []tracking.SequenceUpdate{{Ref: kafkaName(1), Sequence: 1, Batches: tracking.KafkaBatches{{Count: 2}}}}
		},
		"too long reference": func(b *MirrorBatch) { b.Offsets = []TrackingChange{{Reference: strings.Repeat("x", 256)}} },
	} {
		batch := copied(2)
		spoil(&batch)
		if err := f.mirror(batch); !errors.Is(err, ErrMirrorBatch) {
			t.Errorf("%s: %v", name, err)
		}
	}
	f.lead(2)
	if err := f.mirror(copied(2)); !errors.Is(err, ErrNotLeader) {
		t.Errorf("the worker of an earlier epoch gets %v", err)
	}
	if end := f.mirrorEnd(); end.Next != 2 || end.Timestamp != 1 {
		t.Errorf("the mirror ends with %+v", end)
	}
}

func TestMirror_appendsTheBufferOfAStagedChunk(t *testing.T) {
	f, batch := newMirror(t, vfstest.NewMem()), copied(1)
	c := &batch.Chunks[0]
	source := c.Data
	f.must(c.Stage())
	buffer := c.buffer
	clear(source)
	if c.Memory() != cap(buffer.Data) {
		t.Errorf("the chunk counts %d bytes for a buffer of %d", c.Memory(), cap(buffer.Data))
	}
	c.Timestamp = 7
	f.must(f.mirror(batch))
	f.wantRecords("m")
	if buffer.Header.Timestamp != 7 { // the cache still holds the buffer
		t.Errorf("the buffer has the header %+v", buffer.Header)
	}
}

// A buffer can be far larger than its chunk, and the caller has counted only the chunk.
func TestMirror_takesNoBufferForABatchThatWaits(t *testing.T) {
	batch := copied(1)
	if err := batch.check(); err != nil || batch.Chunks[0].staged() {
		t.Errorf("the check gives %v, or has staged the chunk", err)
	}
}

func TestMirror_takesChunksFromOneSideOnly(t *testing.T) {
	f := newMirror(t, vfstest.NewMem())
	f.must(f.mirror(copied(1)))
	f.must(f.mirror(MirrorBatch{Epoch: 1, Next: 2, Position: 2}))
	f.must(f.replica.StoreOffset(positionReference, 99))
	_, errDeclare := f.replica.Declare("")
	if _, _, err := f.sequence("p"); !errors.Is(err, ErrMirror) || !errors.Is(errDeclare, ErrMirror) || f.mirrorEnd().Position != 2 {
		t.Fatalf("clients get %v and %v, and the position is %d", errDeclare, err, f.mirrorEnd().Position)
	}
	if _, known, err := f.sequence(NoPublisher); known || err != nil {
		t.Fatalf("a mirror's leader is not confirmed: %v, %v", known, err)
	}

	f.replica.SetSettings(Settings{})
	if err := f.mirror(copied(2)); !errors.Is(err, ErrMirrorBatch) || f.mirrorEnd().Position != 0 {
		t.Fatalf("after the promotion a batch gets %v, and the position is %d", err, f.mirrorEnd().Position)
	}
	f.wantSequence("p", 1)
	p, sink := f.declare(""), newCollector()
	f.publish(p, message{body: "own"})

	f.replica.SetSettings(Settings{Mirror: true})
	until(t, "the stream is demoted", f.replica.Mirrored)
	f.replica.Publish(batchOf(p, sink, message{body: "late"}))
	if err := sink.wait(t, 1); !errors.Is(err, ErrMirror) {
		t.Errorf("a publisher from before the demotion gets %v", err)
	}
	f.wantRecords("m", "own")
}

// After a power loss, the sequences are those of the messages, the position has its offsets, and those have their rewind point.
func TestMirror_survivesCrashes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type crash struct {
			fs        *vfstest.Mem
			committed uint64
		}
		var mu sync.Mutex // guards crashes, committed and random
		var crashes []crash
		var committed uint64
		m, random := vfstest.NewMem(), rand.New(rand.NewPCG(1, 0))
		f := newMirror(t, m)
		m.Observe(func(vfstest.Op, string) {
			mu.Lock()
			defer mu.Unlock()
			crashes = append(crashes, crash{m.Crash(losses[len(crashes)%len(losses)].policy, vfstest.Seeded(random.Uint64())), committed})
		})
		for n := uint64(1); n <= 8; n++ {
			batch := copied(n)
			if n%3 == 0 {
				batch.Sequences = []tracking.SequenceUpdate{{Ref: "corrected", Sequence: n}}
			}
			f.must(f.mirror(batch))
			mu.Lock()
			committed = n
			mu.Unlock()
			next := chunk.Offset(2 * n)
			f.must(f.mirror(MirrorBatch{Epoch: 1, Next: next, Position: next, Offsets: []TrackingChange{{Reference: "c", Offset: next - 1}},
				RewindPoint: []TrackingChange{{Reference: "k", Offset: next}}}))
			if n%2 == 0 {
				f.mirrorEnd()
			}
		}
		f.stop()
		for i, c := range crashes {
			g := f.on(c.fs)
			g.lead(2)
			end, sequences := g.mirrorEnd(), map[string]uint64{}
			for _, s := range end.Sequences {
				sequences[s.PublisherName] = s.Sequence
			}
			stored, _, err := g.replica.QueryOffset("c")
			g.must(err)
			if n := uint64(end.Next / 2); n < c.committed || sequences["p"] != n || sequences["corrected"] > n || uint64(end.Timestamp) != n ||
				end.Position > end.Next || stored != max(end.Position, 1)-1 || end.RewindPoint["k"] < stored {
				t.Errorf("crash %d after %d messages leaves %+v and the offset %d", i, c.committed, end, stored)
			}
			g.stop()
		}
		if len(crashes) < 30 {
			t.Errorf("only %d crash states were checked", len(crashes))
		}
	})
}

// The promotion may reach a replica while it leads, or before it does.
func TestMirror_promotionOutlastsTheLeader(t *testing.T) {
	for _, leads := range []bool{true, false} {
		m := vfstest.NewMem()
		f := newMirror(t, m)
		f.must(f.mirror(copied(1)))
		f.must(f.mirror(MirrorBatch{Epoch: 1, Next: 2, Position: 2, Offsets: []TrackingChange{{Reference: "c", Offset: 1}}}))
		f.mirrorEnd()
		if leads {
			f.replica.SetSettings(Settings{})
			f.mirrorEnd()
		}
		f.stop()
		f.stream.Settings.Mirror = false
		g := f.on(m)
		g.lead(2)
		if end := g.mirrorEnd(); end.Position != 0 || len(end.Offsets) != 1 || end.Offsets[0].Offset != 1 || end.Offsets[0].Updated <= 1 {
			t.Errorf("leads %v: the next leader has %+v", leads, end)
		}
	}
}

func TestMirror_hidesItsRewindPointAndDropsItWhenPromoted(t *testing.T) {
	f := newMirror(t, vfstest.NewMem())
	f.must(f.mirror(MirrorBatch{Epoch: 1, RewindPoint: []TrackingChange{{Reference: "k", Offset: 7}}}))
	f.must(f.replica.StoreOffset(rewindPointPrefix+"k", 99))
	if end := f.mirrorEnd(); end.RewindPoint["k"] != 7 || len(end.Offsets) != 0 {
		t.Fatalf("the mirror has %+v", end)
	}
	if err := f.mirror(MirrorBatch{Epoch: 1, RewindPoint: []TrackingChange{{Reference: string(make([]byte, 256))}}}); !errors.Is(err, ErrMirrorBatch) {
		t.Errorf("a key that is too long gets %v", err)
	}
	f.replica.SetSettings(Settings{})
	if end := f.mirrorEnd(); len(end.RewindPoint)+len(end.Offsets) != 0 {
		t.Errorf("the promoted stream has %+v", end)
	}
}

func TestMirror_copiesBatchesAndMetadata(t *testing.T) {
	f := newMirror(t, vfstest.NewMem())
	batch := copied(1)
	batch.Chunks[0].Sequences[0].Ref = kafkaName(1)
	batch.Offsets = []TrackingChange{{Reference: "g", Offset: 1, Metadata: "m"}}
	f.must(f.mirror(batch))
	batches := tracking.KafkaBatches{{Base: 1, Count: 1}}
	f.must(f.mirror(MirrorBatch{Epoch: 1, Next: 2, Sequences: []tracking.SequenceUpdate{{Ref: kafkaName(1), Sequence: 1, Batches: batches}}}))

	settings := f.stream.Settings
	settings.Mirror = false
	f.replica.SetSettings(settings)
	f.lead(2)
	f.wantOffsetCommit("g", 1, "m")
	f.send(f.declare(kafkaName(1)), 0, 1, "m").want(t, 1, nil)
}
