package segstore

import (
	"errors"
	"slices"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// savedChunks is a History that has each chunk only at the second request.
type savedChunks struct {
	first  chunk.Offset
	spare  chunk.Offset // the end of Spare
	fails  func(chunk.Offset) bool
	chunks [][]byte
}

func (s *savedChunks) Spare() (first, next chunk.Offset) { return s.first, s.spare }

func (s *savedChunks) First() chunk.Offset { return s.first }
func (s *savedChunks) Open() Cursor        { return &savedCursor{saved: s} }

type savedCursor struct {
	saved   *savedChunks
	fetched bool
}

func (c *savedCursor) CaughtUp() bool { return false }
func (c *savedCursor) Rest()          {}

func (c *savedCursor) Next(q *Demand) (View, bool, error) {
	c.fetched = !c.fetched
	if c.fetched {
		go q.Wake()
		return View{}, false, ErrNotReady
	}
	if c.saved.fails != nil && c.saved.fails(q.From) {
		return View{}, false, &LackError{Next: q.From + 1, Cause: ErrHistory, Accepted: true}
	}
	for _, b := range c.saved.chunks {
		if h, _ := chunk.Decode(testIncarnation, b); h.Next() > q.From {
			block := NewBlock(len(b))
			defer block.Release()
			copy(block.Data, b)
			v, err := q.View(block, &h, block.Data)
			return v, err == nil, err
		}
	}
	return View{}, false, nil
}

// withHistory returns a log of the offsets 0 to 6, a chunk each, and a History that has them all.
// SetLogStart(7) leaves those from 4 on in the log.
func withHistory(t *testing.T) (f *fixture, saved *savedChunks, times []chunk.Timestamp) {
	f = memFixture(t)
	for range 3 {
		f.append(f.user(1, 100))
		f.append(f.user(1, 100_000))
		f.roll(true)
	}
	f.append(f.user(1, 10))
	f.sync()
	f.dropCache()
	saved = f.saveAll()
	for _, b := range saved.chunks {
		h, _ := chunk.Decode(testIncarnation, b)
		times = append(times, h.Timestamp)
	}
	return f, saved, times
}

// saveAll gives the log a History with all its committed chunks.
func (f *fixture) saveAll() *savedChunks {
	saved := &savedChunks{}
	r, err := f.log.Attach(Spec{Kind: First}, f.log.Commit())
	f.must(err)
	for !r.CaughtUp(f.log.Commit()) {
		v, _, err := r.Next(f.log.Commit())
		f.must(err)
		b := make([]byte, v.Header.Length())
		f.must(v.CopyTo(b, 0))
		saved.chunks = append(saved.chunks, b)
		v.Release()
	}
	f.log.SetHistory(saved)
	return saved
}

func TestHistory_starts(t *testing.T) {
	t.Parallel()
	f, saved, times := withHistory(t)
	must(t, f.log.Retention.SetLogStart(7))
	saved.first = 1
	for _, c := range []struct {
		spec Spec
		want []chunk.Offset
	}{
		{Spec{Kind: First}, []chunk.Offset{1, 2, 3, 4, 5, 6}},
		{Spec{Kind: AtOffset, Offset: 0}, []chunk.Offset{1, 2, 3, 4, 5, 6}},
		{Spec{Kind: AtOffset, Offset: 3}, []chunk.Offset{3, 4, 5, 6}},
		{Spec{Kind: AtOffset, Offset: 5}, []chunk.Offset{5, 6}},
		{Spec{Kind: AtTimestamp, Timestamp: times[2]}, []chunk.Offset{2, 3, 4, 5, 6}},
		{Spec{Kind: AtTimestamp, Timestamp: times[3] + 1}, []chunk.Offset{4, 5, 6}},
		{Spec{Kind: AtTimestamp, Timestamp: times[5]}, []chunk.Offset{5, 6}},
		{Spec{Kind: Last}, []chunk.Offset{6}},
		{Spec{Kind: Next}, nil},
	} {
		r, err := f.log.Attach(c.spec, f.log.Commit())
		must(t, err)
		if got := f.read(r); !slices.Equal(got, c.want) || r.Jumps() != 0 {
			t.Errorf("%s: read %v with %d jumps, want %v", c.spec, got, r.Jumps(), c.want)
		}
	}
}

// A Reader that the log's start passes skips only what the History lacks too.
func TestHistory_takesAnOvertakenReader(t *testing.T) {
	t.Parallel()
	for first, jumps := range map[chunk.Offset]uint64{0: 0, 2: 1, 4: 1} {
		f, saved, _ := withHistory(t)
		r, err := f.log.Attach(Spec{Kind: First}, f.log.Commit())
		must(t, err)
		must(t, f.log.Retention.SetLogStart(7))
		saved.first = first
		if got := f.read(r); len(got) != 7-int(first) || got[0] != first || r.Jumps() != jumps {
			t.Errorf("from %d: read %v with %d jumps", first, got, r.Jumps())
		}
	}
}

func TestHistory_aReaderWithWakeNeverWaits(t *testing.T) {
	t.Parallel()
	_, saved, _ := withHistory(t)
	r, woken := NewReader(saved.Open(), 5), make(chan struct{})
	r.Wake = func() { close(woken) }
	if _, _, err := r.Next(0); !errors.Is(err, ErrNotReady) {
		t.Fatal(err)
	}
	<-woken
	v, ok, err := r.Next(0)
	if !ok || v.Header.BaseOffset != 5 {
		t.Fatal(v.Header, err)
	}
	v.Release()
}

// Unread and CopyTo work on chunks from the cache, from a block and in a file.
func TestReader_unreadAndCopy(t *testing.T) {
	t.Parallel()
	f, saved, _ := withHistory(t)
	f.drain() // checks all data, so that sections are given out
	r, err := f.log.Attach(Spec{Kind: First}, f.log.Commit())
	must(t, err)
	for _, want := range saved.chunks {
		for _, position := range []int{10, len(want) - 5} {
			v, _, err := r.Next(f.log.Commit())
			must(t, err)
			got := make([]byte, len(want)-position)
			must(t, v.CopyTo(got, position))
			if !slices.Equal(got, want[position:]) {
				t.Fatalf("the chunk at %d differs from byte %d on", v.Header.BaseOffset, position)
			}
			if position == 10 {
				r.Unread(&v.Header)
			}
			v.Release()
		}
	}
}

// A Reader at "next" waits above the commit. A new leader replaces that part, and the log's start passes it.
func TestHistory_takesAPendingReader(t *testing.T) {
	t.Parallel()
	_, saved, _ := withHistory(t)
	r := NewReader(nil, 5)
	r.pending = &pendingStart{spec: Spec{Kind: Next}, tail: chunk.Tail{Epoch: 9, LSN: 100}}
	r.enter(saved)
	v, ok, err := r.Next(0)
	if !ok || v.Header.BaseOffset != 5 {
		t.Fatal(v.Header, err)
	}
	v.Release()
}
