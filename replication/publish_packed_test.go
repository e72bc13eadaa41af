package replication

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
)

// packedBatch has records whose values end in their sequences.
func packedBatch(p *Publisher, sequence, count, valueBytes int) sentBatch {
	sink := newCollector()
	b := &Batch{Publisher: p, Sink: sink, Packed: true, Idempotent: true}
	var records []packedtest.Record
	for i := sequence; i < sequence+count; i++ {
		records = append(records, packedtest.Record{Value: fmt.Appendf(make([]byte, valueBytes), "#%d", i)})
		b.IDs = append(b.IDs, uint64(i)+1)
	}
	b.Data = packedtest.Entry(chunk.CompressionSnappy, records...)
	b.Ends = []uint32{uint32(len(b.Data))}
	return sentBatch{Batch: b, sink: sink}
}

func (f *fixture) sendPacked(p *Publisher, sequence, count int) sentBatch {
	b := packedBatch(p, sequence, count, 0)
	f.replica.Publish(b.Batch)
	return b
}

// storedChunks returns the headers of the user chunks, and their filters.
func (f *fixture) storedChunks() (headers []chunk.Header, filters [][]byte) {
	r, err := f.replica.Attach(segstore.Spec{Kind: segstore.First})
	f.must(err)
	defer r.Close()
	r.KeepPacked()
	for commit, _ := f.replica.Committed(); ; {
		v, ok, err := r.Next(commit)
		if f.must(err); !ok {
			return headers, filters
		}
		content := chunk.ContentOf(&v.Header, v.Head, v.Data)
		f.must(content.Check())
		headers = append(headers, v.Header)
		filters = append(filters, slices.Clone(v.Filter()))
		v.Release()
	}
}

func (f *fixture) wantSequences(want string) {
	f.t.Helper()
	var got []string
	for _, record := range f.records() {
		got = append(got, record[strings.LastIndex(record, "#")+1:])
	}
	if strings.Join(got, " ") != want {
		f.t.Errorf("the log has %q, want %s", got, want)
	}
}

func TestPacked_isStoredOnce(t *testing.T) {
	f := newFixtureWithPublisherCap(t, tracking.PublishersMaxDefault)
	p := f.declare(kafkaName(1))
	f.sendPacked(p, 0, 3).want(t, 0, nil)
	f.sendPacked(p, 3, 2).want(t, 3, nil)
	f.lead(2)
	p = f.declare(kafkaName(1))
	f.sendPacked(p, 3, 2).want(t, 3, nil)
	f.send(p, 3, 2, "the setting has changed").want(t, 3, nil)
	f.sendPacked(p, 4, 2).want(t, unknownBase, ErrSequenceReused)
	f.sendPacked(p, 6, 2).want(t, unknownBase, ErrSequenceGap)
	f.sendPacked(f.declare(""), 0, 1).want(t, 5, nil)
	f.wantSequences("0 1 2 3 4 0")
	f.wantSequence(kafkaName(1), 5)
}

func TestPacked_ofWhichTheLogHasAPart(t *testing.T) {
	f := newFixtureWithPublisherCap(t, tracking.PublishersMaxDefault)
	p := f.declare(kafkaName(1))
	f.publish(p, message{id: 1, body: "#0"}, message{id: 2, body: "#1"}) // the log remembers no batch
	f.sendPacked(p, 0, 2).want(t, unknownBase, nil)
	f.sendPacked(p, 0, 5).want(t, unknownBase, nil)
	f.sendPacked(p, 5, 2).want(t, 5, nil)
	f.wantSequences("0 1 2 3 4 5 6")
	if queued := f.replica.assembly.queued.Load(); queued != 0 {
		t.Errorf("%d bytes still count as queued", queued)
	}
}

// sendPieces sends one batch whose pieces have two records each.
func (f *fixture) sendPieces(p *Publisher, sequence, pieces int) sentBatch {
	b := batchInPieces(p, sequence, pieces)
	f.replica.Publish(b.Batch)
	return b
}

// storeOnlyPieces leaves the log as a leader does that fails after the first pieces of a batch of three.
func (f *fixture) storeOnlyPieces(p *Publisher, sequence, stored int) {
	b := batchInPieces(p, sequence, 3).Batch
	f.inIteration(func() {
		a := &f.replica.assembly
		pieces, _ := piecesOf(nil, b)
		b.Whole = a.admitKafka(b, p.reference)
		for i := range stored {
			f.must(a.appendPiece(b, &pieces[i]))
		}
	})
}

func batchInPieces(p *Publisher, sequence, pieces int) sentBatch {
	b := packedBatch(p, sequence, 2, 0)
	for i := 1; i < pieces; i++ {
		next := packedBatch(p, sequence+2*i, 2, 0)
		b.IDs = append(b.IDs, next.IDs...)
		b.Data = append(b.Data, next.Data...)
		b.Ends = append(b.Ends, uint32(len(b.Data)))
	}
	return b
}

func TestPacked_inPiecesIsStoredOnce(t *testing.T) {
	f := newFixtureWithPublisherCap(t, tracking.PublishersMaxDefault)
	p := f.declare(kafkaName(1))
	f.sendPacked(p, 0, 1).want(t, 0, nil)
	f.sendPieces(p, 1, 3).want(t, 1, nil)
	f.sendPieces(p, 7, 2).want(t, 7, nil)
	f.lead(2)
	p = f.declare(kafkaName(1))
	f.sendPacked(p, 0, 1).want(t, 0, nil)
	f.sendPieces(p, 1, 3).want(t, 1, nil)
	f.sendPieces(p, 7, 2).want(t, 7, nil)
	f.sendPieces(p, 7, 3).want(t, unknownBase, ErrSequenceReused)
	f.sendPieces(p, 1, 1).want(t, unknownBase, ErrSequenceReused)
	f.sendPieces(f.declare(""), 0, 2).want(t, 11, nil)
	f.wantSequences("0 1 2 3 4 5 6 7 8 9 10 0 1 2 3")
}

func TestPacked_newLeaderHasOnlySomePieces(t *testing.T) {
	for stored := 1; stored < 3; stored++ {
		f := newFixtureWithPublisherCap(t, tracking.PublishersMaxDefault)
		p := f.declare(kafkaName(1))
		f.sendPacked(f.declare(""), 99, 1).want(t, 0, nil)
		f.sendPacked(p, 0, 2).want(t, 1, nil)
		f.storeOnlyPieces(p, 2, stored)
		for epoch := range chunk.Epoch(2) {
			f.lead(2 + epoch)
			p = f.declare(kafkaName(1))
			f.sendPacked(p, 0, 2).want(t, 1, nil)
			f.sendPieces(p, 2, 3).want(t, 3, nil)
			f.sendPacked(p, 8, 1).want(t, 9, nil)
		}
		f.wantSequences("99 0 1 2 3 4 5 6 7 8")
	}
}

// No base offset is true for a batch with another's record among its own.
func TestPacked_anotherRecordComesBetweenThePieces(t *testing.T) {
	f := newFixtureWithPublisherCap(t, tracking.PublishersMaxDefault)
	p := f.declare(kafkaName(1))
	f.sendPacked(p, 0, 2).want(t, 0, nil)
	f.storeOnlyPieces(p, 2, 1)
	f.lead(2)
	f.sendPacked(f.declare(""), 99, 1).want(t, 4, nil)
	p = f.declare(kafkaName(1))
	f.sendPacked(p, 0, 2).want(t, 0, nil)
	for range 2 {
		f.sendPieces(p, 2, 3).want(t, unknownBase, nil)
	}
	f.sendPacked(p, 8, 1).want(t, 9, nil)
	f.wantSequences("0 1 2 3 99 4 5 6 7 8")
}

func TestPacked_inPiecesOfWhichTheLogHasAPart(t *testing.T) {
	f := newFixtureWithPublisherCap(t, tracking.PublishersMaxDefault)
	p := f.declare(kafkaName(1))
	f.publish(p, message{id: 1, body: "#0"}, message{id: 2, body: "#1"}, message{id: 3, body: "#2"})
	f.sendPieces(p, 0, 3).want(t, unknownBase, nil)
	f.sendPieces(p, 6, 2).want(t, 6, nil)
	f.wantSequences("0 1 2 3 4 5 6 7 8 9")
	if queued := f.replica.assembly.queued.Load(); queued != 0 {
		t.Errorf("%d bytes still count as queued", queued)
	}
}

func TestPacked_refusesAWrongEntry(t *testing.T) {
	f := newFixtureWithPublisherCap(t, tracking.PublishersMaxDefault)
	for _, change := range []func(*Batch){
		func(b *Batch) { b.IDs = b.IDs[:1] },
		func(b *Batch) { b.Data = append(b.Data, 0) },
		func(b *Batch) { b.Ends = append(b.Ends, b.Ends[0]) },
		func(b *Batch) { b.Data = chunk.AppendSimple(nil, b.Data) },
	} {
		b := packedBatch(f.declare(""), 0, 2, 0)
		change(b.Batch)
		f.replica.Publish(b.Batch)
		b.want(t, unknownBase, ErrEntry)
	}
}

func TestPacked_sharesChunksByWeight(t *testing.T) {
	f := newFixture(t, vfstest.NewFaulty(vfstest.NewMem()), "data")
	f.lead(1)
	p := f.declare("")
	release := f.hangSyncs()
	f.sendPacked(p, 0, 1) // the following batches gather during its sync
	f.inIteration(func() {})
	const third = chunk.DataLengthTarget / 3
	filtered := packedBatch(p, 0, 1, third)
	filtered.Filters = [][]byte{[]byte("eu"), []byte("us")}
	last := packedBatch(p, 0, 1, 0)
	for _, b := range []*Batch{
		filtered.Batch, packedBatch(p, 0, 1, third).Batch,
		packedBatch(p, 0, 1, third).Batch, batchOf(p, newCollector(), message{body: "m"}),
		batchOf(p, newCollector(), message{body: "m", batch: 2}),
		last.Batch,
	} {
		f.replica.Publish(b)
	}
	f.inIteration(func() {})
	release()
	last.want(t, 7, nil)
	headers, filters := f.storedChunks()
	var got []string
	for _, h := range headers {
		got = append(got, fmt.Sprintf("%d/%t", h.Entries, h.Has(chunk.FlagPacked)))
	}
	if want := "1/true 2/true 2/true 1/false 1/true"; strings.Join(got, " ") != want {
		t.Fatalf("the chunks' entries and flags are %s, want %s", got, want)
	}
	for value, want := range map[string]bool{"eu": true, "us": true, "asia": false} {
		if m := chunk.NewMatcher([][]byte{[]byte(value)}, false); m.Matches(chunk.FilterFNV, filters[1]) != want {
			t.Errorf("the filter matches %s: %t", value, !want)
		}
	}
}
