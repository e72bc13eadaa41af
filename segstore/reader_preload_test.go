package segstore

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// Whenever it is called, the Reader gives the same chunks.
func TestPreload_changesNothing(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	f := memFixture(t)
	for i := range 120 {
		if size := 1 << random.IntN(17); i%3 == 0 {
			f.packed(chunk.CompressionNone, 4, size)
		} else {
			f.publish(1, size)
		}
		if i%50 == 49 {
			f.roll(false)
		}
	}
	f.sync()
	f.uncached()
	r := f.attachFirst()
	r.VerifyAll()
	preloads := 0
	for next := chunk.Offset(0); next < f.log.Next(); {
		if r.Preload(1+random.IntN(400_000)) > 0 {
			preloads++
		}
		v := f.next(r)
		if offsets := f.check(&v); offsets[0] != next {
			t.Fatalf("got offset %d, want %d", offsets[0], next)
		}
		switch random.IntN(8) {
		case 0:
			r.Unread(&v.Header)
		case 1:
			r.Rest()
			fallthrough
		default:
			next = v.Header.Next()
		}
		v.Release()
	}
	if preloads < 30 {
		t.Errorf("only %d calls preloaded", preloads)
	}
}

func TestPreload_savesTheReadsAndFindsDamage(t *testing.T) {
	const chunks, size = 8, 100_000
	for _, damaged := range []bool{false, true} {
		f := memFixture(t)
		f.publish(chunks, size)
		f.sync()
		f.uncached()
		spoil := func() {
			f.edit(segmentOf(1), func(b []byte) []byte {
				b[5*size]++ // in the third chunk
				return b
			})
		}
		r := f.attachFirst()
		r.VerifyAll()
		f.check(new(f.next(r)))
		if damaged {
			spoil()
		}
		r.Preload(5 * size)
		if !damaged {
			spoil() // the Reader has its copy
		}
		f.check(new(f.next(r)))
		if v, ok, err := r.Next(f.log.Tail().LSN); errors.Is(err, ErrDamaged) != damaged {
			t.Errorf("damaged before the preload: %t; got %v", damaged, err)
		} else if ok {
			f.check(&v)
		}
	}
}
