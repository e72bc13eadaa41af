package history

import (
	"flag"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

var seekParts = flag.Int("seek-parts", 0, "measure a seek by time in a folder with so many parts, and with a tenth of them")

// largeFolder is a stream of empty files. Part i has offset i and timestamp i.
type largeFolder struct {
	*world
	root  string
	store objects.Store
	parts int
}

func newLargeFolder(t *testing.T, parts int) *largeFolder {
	f := &largeFolder{world: newWorld(t, 1<<20), root: t.TempDir()}
	f.store = objectstest.Open(t, objects.Config{URL: "file://" + f.root})
	f.must(os.MkdirAll(filepath.Dir(f.path(0)), 0o700))
	f.grow(parts)
	return f
}

func (f *largeFolder) path(i int) string {
	return filepath.Join(f.root, layout.Part{Stream: incarnation, First: chunk.Offset(i), Next: chunk.Offset(i + 1), Time: chunk.Timestamp(i)}.Key())
}

func (f *largeFolder) grow(parts int) {
	for range parts {
		f.must(os.WriteFile(f.path(f.parts), nil, 0o600))
		f.parts++
	}
}

// seek finds the part with a timestamp, as a request does before its download.
func (f *largeFolder) seek(at int) error {
	c, l, below := f.service.cache, label{stream: incarnation}, chunk.Offset(f.parts)
	older := func(_, after retention.Mark) bool { return after.Time < chunk.Timestamp(at) }
	last, _, err := c.search(f.Context(), f.store, l, retention.Mark{}, below, older)
	if err != nil {
		return err
	}
	p, err := c.locate(f.Context(), l, f.store, last.Offset, below)
	if err == nil && p.First != chunk.Offset(at) {
		f.Errorf("the seek to %d finds %+v", at, p.Part)
	}
	return err
}

// A seek does not read the directory again, and still finds parts that were added or put back.
func TestSeek_inALargeFolder(t *testing.T) {
	const parts, missing = 2000, 700
	f := newLargeFolder(t, parts)
	f.must(os.Remove(f.path(missing)))
	f.must(f.seek(1200))
	f.grow(100)
	decoy := layout.Part{Stream: incarnation, First: 1499, Next: 1501, Time: 1500, Epoch: 9} // only a new reading finds it
	f.must(os.WriteFile(filepath.Join(f.root, decoy.Key()), nil, 0o600))
	f.must(f.seek(1500))
	f.must(f.seek(parts + 50))
	if f.seek(missing) == nil {
		t.Error("a missing part is found")
	}
	f.must(os.WriteFile(f.path(missing), nil, 0o600))
	f.must(f.seek(missing))
}

// TestSeek_speed is `make bench OF=folder`. The stream gets a part before each seek.
func TestSeek_speed(t *testing.T) {
	if *seekParts == 0 {
		t.Skip("give -seek-parts")
	}
	const seeks, attemptsMax = 41, 10
	measure := func(parts int) (first, median time.Duration) {
		f := newLargeFolder(t, parts)
		var took []time.Duration
		for i := range seeks + 1 {
			f.grow(1)
			runtime.GC()
			began, at := time.Now(), parts/(seeks+2)*(i+1)
			err := f.seek(at)
			for attempt := 1; err != nil && attempt < attemptsMax; attempt++ { // as a request repeats a list that timed out
				err = f.seek(at)
			}
			f.must(err)
			took = append(took, time.Since(began))
		}
		slices.Sort(took[1:])
		t.Logf("FIGURE a seek by time in %d parts: %v; the first one, which reads the directory: %v", parts, took[1+seeks/2], took[0])
		return took[0], took[1+seeks/2]
	}
	smallFirst, small := measure(*seekParts / 10)
	largeFirst, large := measure(*seekParts)
	t.Logf("FIGURE ten times the parts take %.1f times as long (goal: at most 3), and %.1f times for the first seek",
		float64(large)/float64(small), float64(largeFirst)/float64(smallFirst))
}
