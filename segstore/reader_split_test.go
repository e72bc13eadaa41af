package segstore

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// shared appends a chunk of two plain entries and two sub-batches of three records.
func (f *fixture) shared(size int) {
	data := chunk.AppendSimple(chunk.AppendSimple(nil, []byte("a")), []byte("b"))
	for range 2 {
		data = chunk.AppendSubBatch(data, chunk.CompressionGzip, 3, 1, make([]byte, size))
	}
	m := f.meta(0)
	f.append(built(&m, data, 4, 8))
}

func TestNextUnshared(t *testing.T) {
	const all = "0+2 2+3 5+3 8+2 10+2 12+3 15+3 "
	for name, row := range map[string]struct {
		from             chunk.Offset
		size             int
		uncached, forget bool
		want             string
	}{
		"from the cache":         {want: all},
		"from the file":          {uncached: true, want: all},
		"large enough to send":   {size: 500 << 10, uncached: true, want: all},
		"read again":             {forget: true, want: all},
		"read again from a file": {uncached: true, forget: true, want: all},
		"from inside a chunk":    {from: 6, want: "5+3 8+2 10+2 12+3 15+3 "},
	} {
		f := memFixture(t)
		f.shared(row.size)
		f.publish(1, 10)
		f.shared(row.size)
		f.shared(row.size) // stays uncommitted
		commit := f.log.Tail().LSN - 1
		if row.uncached {
			f.uncached()
		}
		r, err := f.log.Attach(Spec{Kind: AtOffset, Offset: row.from}, commit)
		must(t, err)
		got := ""
		for r.LSN() <= commit { // as the broker decides whether more is to come
			v, ok, err := r.NextUnshared(commit)
			if err != nil || !ok {
				t.Fatalf("%s: the reader ends after %s: %v", name, got, err)
			}
			r.Rest()
			if row.forget {
				r.DropShared()
			}
			head, data := v.Delivery()
			h, err := chunk.DecodeClient(head)
			must(t, err)
			must(t, h.VerifyData(data))
			must(t, h.ValidateEntries(data))
			got += fmt.Sprintf("%d+%d ", h.BaseOffset, h.Records)
			v.Release()
		}
		r.Close()
		if got != row.want {
			t.Errorf("%s: got %s, want %s", name, got, row.want)
		}
	}
}

func TestKeepShared_boundsTheChunksOfSeveralReaders(t *testing.T) {
	f := memFixture(t)
	f.shared(0)
	commit := f.log.Tail().LSN
	var kept atomic.Int64
	var readers [2]*Reader
	for i := range readers {
		r, err := f.log.Attach(Spec{Kind: AtOffset}, commit)
		must(t, err)
		defer r.Close()
		readers[i] = r
	}
	got := ""
	for _, i := range []int{0, 1, 0, 0, 1, 1} {
		r := readers[i]
		v, _, err := r.NextUnshared(commit)
		must(t, err)
		v.Release()
		r.KeepShared(&kept, readAhead)
		got += fmt.Sprintf("%d %v, ", r.Offset(), r.split.open())
	}
	if want := "2 true, 2 false, 5 true, 8 false, 5 true, 8 false, "; got != want || kept.Load() != 0 {
		t.Errorf("got %s and %d bytes, want %s", got, kept.Load(), want)
	}
}
