package segstore

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// freshFixture has just written 4 MB in large chunks. None of them is cached.
func freshFixture(t *testing.T) *fixture {
	f := memFixture(t)
	f.publish(40, 50_000)
	f.sync()
	f.dropCache()
	return f
}

func (f *fixture) flipMiddle() {
	f.edit(segmentOf(1), func(b []byte) []byte { b[len(b)/2+5000] ^= 1; return b })
}

func (f *fixture) consumer() *Reader {
	r, err := f.log.Attach(Spec{Kind: First}, f.log.Commit())
	f.must(err)
	return r
}

// unverified reads up to the end or an error, and counts the chunks that stay in the file.
func (f *fixture) unverified(r *Reader) (sections int, err error) {
	defer r.Close()
	for {
		v, ok, err := r.Next(f.log.Commit())
		if !ok {
			return sections, err
		}
		if _, _, _, section := v.Section(); section {
			sections++
		}
		v.Release()
	}
}

func TestChecked_freshChunksAreSentFromTheFile(t *testing.T) {
	f := freshFixture(t)
	if n, err := f.unverified(f.consumer()); n < 20 || err != nil {
		t.Errorf("%d sections, want those of two whole blocks: %v", n, err)
	}
}

// Only consumers get unverified data, and only until somebody finds the damage (I26).
func TestChecked_damageIsNeverCopied(t *testing.T) {
	for name, attach := range map[string]func(*fixture) *Reader{
		"replica": func(f *fixture) *Reader { return f.log.AttachLSN(1) },
		"console": func(f *fixture) *Reader {
			r := f.consumer()
			r.VerifyAll()
			return r
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := freshFixture(t)
			f.wantAll(0, 80)
			f.flipMiddle()
			for i, r := range []*Reader{attach(f), f.consumer()} {
				if n, err := f.unverified(r); n != 0 || !errors.Is(err, ErrDamaged) {
					t.Errorf("reader %d: %d sections, %v", i, n, err)
				}
			}
		})
	}
}

func TestChecked_expiresWhileAConsumerRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := freshFixture(t)
		f.flipMiddle()
		for range 12 {
			time.Sleep(10 * time.Second)
			if _, err := f.unverified(f.consumer()); errors.Is(err, ErrDamaged) {
				return
			}
		}
		t.Error("the damage was not found in two minutes")
	})
}

func TestChecked_newChunksDoNotVouchForOldOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := freshFixture(t)
		time.Sleep(2 * time.Minute)
		f.publish(5, 50_000) // completes the fourth block
		f.sync()
		f.dropCache()
		if n, err := f.unverified(f.consumer()); n != 0 || err != nil {
			t.Errorf("%d sections, %v", n, err)
		}
	})
}
