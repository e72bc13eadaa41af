package segstore

import (
	"errors"
	"fmt"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// rottenHead returns a log whose unsealed segment has a user chunk with a bad head, the header
// of that chunk, and its position. A control chunk and so many user chunks follow it.
func rottenHead(t *testing.T, users int) (f *fixture, bad chunk.Header, at int64) {
	f = memFixture(t)
	f.publish(3, 40)
	at = f.log.Segments()[0].Size
	c := f.user(2, 40)
	bad = c.Header
	f.append(c)
	f.elect()
	f.publish(users, 40)
	f.sync()
	f.uncached()
	f.flip(f.log.folder.file(segmentOf(1)), int(at)+20)
	return f, bad, at
}

// A search that passed the bad chunk would hide its messages from a consumer. One that named a
// later chunk would make the replica non-voting (A7).
func TestSearch_namesTheBadChunkThatItLooksFor(t *testing.T) {
	attach := func(f *fixture, spec Spec) error {
		_, err := f.log.Attach(spec, f.log.Tail().LSN)
		return err
	}
	for name, search := range map[string]func(*fixture, *chunk.Header) error{
		"offset": func(f *fixture, h *chunk.Header) error {
			return attach(f, Spec{Kind: AtOffset, Offset: h.BaseOffset})
		},
		"timestamp": func(f *fixture, h *chunk.Header) error {
			return attach(f, Spec{Kind: AtTimestamp, Timestamp: h.Timestamp})
		},
		"last": func(f *fixture, h *chunk.Header) error {
			_, err := f.log.Attach(Spec{Kind: Last}, h.LSN)
			return err
		},
		"time of an offset": func(f *fixture, h *chunk.Header) error {
			_, _, _, err := f.log.TimestampAt(h.BaseOffset)
			return err
		},
		"LSN, asked twice": func(f *fixture, h *chunk.Header) error {
			r := f.log.AttachLSN(h.LSN)
			defer r.Close()
			_, _, _ = r.Next(f.log.Tail().LSN)
			_, _, err := r.Next(f.log.Tail().LSN)
			return err
		},
	} {
		for users := range 2 {
			t.Run(fmt.Sprintf("%s, %d user chunks follow", name, users), func(t *testing.T) {
				f, bad, at := rottenHead(t, users)
				var d *DamageError
				if err := search(f, &bad); !errors.As(err, &d) || d.First != bad.LSN || d.Position != at {
					t.Errorf("got %v, want damage of chunk %d at byte %d", err, bad.LSN, at)
				}
				if d := f.log.Integrity.DamagedAbove(bad.LSN); d != nil {
					t.Errorf("the damage counts as above its chunk: %v", d)
				}
			})
		}
	}
}

// Nothing tells which chunk lies in the middle of a bad range, so it may be above the commit.
func TestSearch_takesAnUnknownBadChunkForTheNewest(t *testing.T) {
	f, bad, at := rottenHead(t, 1)
	f.edit(segmentOf(1), func(b []byte) []byte { clear(b[at:]); return b })
	if _, err := f.log.Attach(Spec{Kind: Last}, bad.LSN); !errors.Is(err, ErrDamaged) {
		t.Fatal(err)
	}
	d := f.log.Integrity.DamagedAbove(bad.LSN)
	if d == nil {
		t.Fatalf("the damage counts as below the commit: %v", f.log.Segments()[0].Damage)
	}
	// The truncation leaves a damaged end, which the replica's next run drops.
	if _, err := f.log.DropFrom(d); !errors.Is(err, ErrDamaged) {
		t.Fatal(err)
	}
	f.restart()
	_, err := f.log.DropDamaged()
	f.must(err)
	if f.log.Tail().LSN != bad.LSN-1 {
		t.Errorf("the log ends at %v, want before chunk %d", f.log.Tail(), bad.LSN)
	}
}

func TestSearch_passesABadChunkThatItDoesNotNeed(t *testing.T) {
	f, bad, _ := rottenHead(t, 1)
	if got := f.content(Spec{Kind: AtOffset, Offset: bad.Next()}); len(got) != 2 || got[0] != bad.Next() {
		t.Errorf("read %v, want two messages from %d on", got, bad.Next())
	}
}
