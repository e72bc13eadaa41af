package segstore

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire/kafka"
)

// packed appends a chunk of one packed entry with a trailer. The fixture expects the messages that the
// Kafka port would have stored without packing.
func (f *fixture) packed(codec chunk.Compression, count, size int) {
	m := f.meta(0)
	if f.gaps {
		m.Hole = 2
		m.BaseOffset += m.Hole
	}
	records := make([]packedtest.Record, count)
	for i := range records {
		records[i].Value = bytes.Repeat(fmt.Appendf(nil, "%d.", m.BaseOffset+chunk.Offset(i)), size/2+1)[:size]
	}
	batch, err := kafka.ParseBatch(packedtest.Batch(chunk.CompressionNone, records...))
	f.must(err)
	plain, _, err := batch.AppendEntries(nil, nil, batch.Records, chunk.DataLengthMax)
	f.must(err)
	at := m.BaseOffset
	f.must(chunk.Messages(plain, uint32(count), func(message []byte) {
		f.wrote[at] = message
		at++
	}))
	m.Trailer = f.log.Tracking().EncodeTrailer(nil, false, []tracking.SequenceUpdate{{Ref: "publisher", Sequence: uint64(at)}}, nil)
	f.append(built(&m, packedtest.Entry(codec, records...), 1, uint32(count)))
}

func (f *fixture) attachFirst() *Reader {
	r, err := f.log.Attach(Spec{Kind: First}, f.log.Tail().LSN)
	f.must(err)
	return r
}

func (f *fixture) next(r *Reader) View {
	f.t.Helper()
	v, ok, err := r.Next(f.log.Tail().LSN)
	if !ok {
		f.t.Fatalf("no chunk at offset %d: %v", r.Offset(), err)
	}
	return v
}

func TestPacked_nextConverts(t *testing.T) {
	for _, where := range []string{"cache", "file", "restarted"} {
		f := memFixture(t)
		for _, codec := range packedtest.Codecs {
			f.packed(codec, 3, 10)
			f.publish(1, 10)
			f.packed(codec, 100, 15_000) // large enough for sendfile, and above DataLengthTarget
		}
		f.sync()
		switch where {
		case "file":
			f.uncached()
		case "restarted":
			f.restart()
		}
		r := f.attachFirst()
		for r.Offset() < f.log.Next() {
			first := f.next(r)
			r.Unread(&first.Header)
			again := f.next(r)
			client, err := chunk.DecodeClient(chunk.ClientHeaderOf(again.Head))
			if err != nil || again.Header != first.Header || again.Header.Has(chunk.FlagPacked) || client.VerifyData(again.Data) != nil {
				t.Fatalf("%s: got %+v, and then %+v (%v)", where, first.Header, again.Header, err)
			}
			first.Release()
			f.check(&again)
			again.Release()
		}
	}
}

func TestPacked_keepsTheOffsetGap(t *testing.T) {
	f := memFixture(t)
	f.gaps = true
	f.packed(chunk.CompressionZstd, 3, 10)
	v := f.next(f.attachFirst())
	if got := f.check(&v); v.Header.Start() != 0 || !slices.Equal(got, []chunk.Offset{2, 3, 4}) {
		t.Errorf("the chunk starts at %d, and has %v", v.Header.Start(), got)
	}
}

func TestPacked_whoGetsTheStoredForm(t *testing.T) {
	f := memFixture(t)
	f.packed(chunk.CompressionZstd, 3, 10)
	copier := f.attachFirst()
	copier.KeepPacked()
	filtering := f.attachFirst()
	filtering.Skips = func(*View) bool { return true }
	for name, r := range map[string]*Reader{"a copy": copier, "a follower": f.log.AttachLSN(f.log.Tail().LSN), "a filter that skips it": filtering} {
		if v := f.next(r); !v.Header.Has(chunk.FlagPacked) || v.Header.Entries != 1 || v.Header.VerifyData(v.Data) != nil {
			t.Errorf("%s gets %+v", name, v.Header)
		}
	}
}

// throughReader is a Cursor as a relay on a local replica has it.
type throughReader struct {
	*Reader
	commit chunk.LSN
	last   chunk.Header
}

func (c *throughReader) CaughtUp() bool { return false }

func (c *throughReader) Next(q *Demand) (View, bool, error) {
	if q.From < c.Offset() {
		c.Unread(&c.last)
	}
	v, ok, err := q.ReadFrom(c.Reader, c.commit)
	if ok {
		c.last = v.Header
	}
	return v, ok, err
}

// A smaller request would replace the reservation that the Reader has waited for.
func TestPacked_waitsForAllItsMemoryAtOnce(t *testing.T) {
	for _, relayed := range []bool{false, true} {
		f := memFixture(t)
		f.packed(chunk.CompressionNone, 100, 1000)
		f.uncached()
		r := f.attachFirst()
		if relayed {
			r = r.Through(&throughReader{Reader: f.attachFirst(), commit: f.log.Tail().LSN})
		}
		var asked []int
		free := readAhead
		r.Admit = func(_ any, bytes int) bool {
			asked = append(asked, bytes)
			return bytes <= free
		}
		for range 2 {
			if _, ok, err := r.Next(f.log.Tail().LSN); ok || !errors.Is(err, ErrNotAdmitted) || r.Offset() != 0 {
				t.Fatalf("without memory: %v, at offset %d", err, r.Offset())
			}
		}
		free = 1 << 20
		v := f.next(r)
		needs := asked[1]
		if kept := asked[len(asked)-1]; slices.Min(asked[1:len(asked)-1]) != needs || kept >= needs || kept < len(v.Data) || len(f.check(&v)) != 100 {
			t.Errorf("it asked for %v, and has %d bytes", asked, len(v.Data))
		}
	}
}

func TestPacked_aReaderStaysAtABadBatch(t *testing.T) {
	f := memFixture(t)
	entry := packedtest.Entry(chunk.CompressionGzip, packedtest.Record{Value: []byte("m")})
	entry[len(entry)-5]++
	f.append(built(new(f.meta(0)), entry, 1, 1))
	r := f.attachFirst()
	for range 2 {
		if _, ok, err := r.Next(f.log.Tail().LSN); ok || !errors.Is(err, chunk.ErrEntries) {
			t.Errorf("got %t, %v", ok, err)
		}
	}
}

func TestPacked_survivesCrashes(t *testing.T) {
	OnlyComputes(t)
	f := memFixture(t)
	f.packed(chunk.CompressionZstd, 5, 100)
	f.sync()
	lengths := map[chunk.Offset]bool{}
	f.afterEachCrash(func() error {
		f.packed(chunk.CompressionNone, 5, 300)
		f.roll(false)
		f.packed(chunk.CompressionLZ4, 5, 300)
		return f.log.syncNow()
	}, func(after *fixture) {
		after.openLog()
		lengths[after.log.Next()] = true
		after.wantAll(0, after.log.Next())
	})
	if len(lengths) != 3 || !lengths[5] || !lengths[10] || !lengths[15] {
		t.Errorf("the crashes left logs of %v records, want whole batches", lengths)
	}
}

func TestPacked_survivesStripping(t *testing.T) {
	f := memFixture(t)
	f.packed(chunk.CompressionZstd, 5, 100)
	stored := f.next(f.log.AttachLSN(f.log.Tail().LSN))
	head, _ := chunk.Strip(testIncarnation, nil, stored.Head, &stored.Header)
	if h, err := chunk.Verify(testIncarnation, head, stored.Data); err != nil || h.Flags != chunk.FlagPacked|chunk.FlagStripped {
		t.Errorf("flags %x, %v", h.Flags, err)
	}
}

// Consumers count the messages' length against the node's memory, as for a cached chunk.
func TestPacked_keepsNoLargerBufferThanItNeeds(t *testing.T) {
	f := memFixture(t)
	f.packed(chunk.CompressionZstd, 1000, 100)
	if v := f.next(f.attachFirst()); cap(v.Data) != BlockBytes(len(v.Data)) {
		t.Errorf("%d bytes are in a buffer of %d", len(v.Data), cap(v.Data))
	}
}

func TestPacked_readersShareAConversionInProgress(t *testing.T) {
	f := memFixture(t)
	f.packed(chunk.CompressionZstd, 100, 1000)
	stored := f.next(f.log.AttachLSN(f.log.Tail().LSN))
	readers := []*Reader{f.attachFirst(), f.attachFirst()}
	synctest.Test(t, func(t *testing.T) {
		views := make([]View, 1+len(readers))
		reserved := make([]any, len(views))
		go func() {
			views[0], _ = runningConversions.do(stored.Data, func() (View, error) {
				time.Sleep(time.Second)
				return plainView(&stored, 1<<20)
			})
		}()
		synctest.Wait()
		for i, r := range readers {
			r.Admit = func(shared any, _ int) bool {
				reserved[i] = shared
				return true
			}
			go func() { views[1+i] = f.next(r) }()
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		owner := views[0].owner
		for i, v := range views[1:] {
			if v.owner != owner || reserved[i] != any(owner) || len(f.check(&v)) != 100 {
				t.Errorf("reader %d has a conversion or a reservation of its own", i)
			}
		}
		if refs := owner.refs.Load(); int(refs) != len(views) {
			t.Errorf("%d views have %d references", len(views), refs)
		}
	})
}
