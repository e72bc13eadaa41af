package segstore

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/segfile"
)

// readUntilError returns the offsets that a Reader gives out from a start.
func (f *fixture) readUntilError(spec Spec) (offsets []chunk.Offset, _ error) {
	r, err := f.log.Attach(spec, f.log.Commit())
	if err != nil {
		return nil, err
	}
	defer r.Close()
	r.VerifyAll()
	for {
		v, ok, err := r.Next(f.log.Commit())
		if !ok {
			return offsets, err
		}
		offsets = append(offsets, f.check(&v)...)
		v.Release()
	}
}

// Wherever a bit of a sealed segment flips, and whether a reader or the scrub finds it, every start gives every
// message once.
func TestDetour_passesAnyDamage(t *testing.T) {
	t.Parallel()
	all := []chunk.Offset{0, 1, 2, 3, 4, 5, 6}
	for segment := range 3 {
		for _, position := range []int{5, 70, 150, 250, 330, 400, 50_000} {
			for _, scrubbed := range []bool{false, true} {
				f, saved, times := withHistory(t)
				saved.spare = 6
				file := segfile.SegmentFile(f.log.segments.all()[segment].name)
				if segment == 2 { // the log begins with the damage
					must(t, f.log.Retention.SetLogStart(7))
				}
				f.edit(file, func(b []byte) []byte { b[position] ^= 1; return b })
				if scrubbed {
					if d, err := f.log.Integrity.Check(file); d == nil {
						t.Fatalf("no damage at %d: %v", position, err)
					}
				}
				check := func(spec Spec, want []chunk.Offset) {
					if got, err := f.readUntilError(spec); err != nil || !slices.Equal(got, want) {
						t.Errorf("segment %d, byte %d, scrubbed %v, from %s: %v, %v", segment, position, scrubbed, spec, got, err)
					}
				}
				for _, o := range slices.Backward(all) {
					check(Spec{Kind: AtOffset, Offset: o}, all[o:])
					check(Spec{Kind: AtTimestamp, Timestamp: times[o]}, all[o:])
				}
				check(Spec{Kind: First}, all)
			}
		}
	}
}

// A Reader never skips a message that neither the log nor the History can give, even if its loss is accepted.
func TestDetour_reportsWhatTheHistoryLacks(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name           string
		spare, failing chunk.Offset
		truncated      bool
		want           string
	}{
		{"no spare copy", 0, 9, false, "[0 1] true"},
		{"the copy ends before the damage", 2, 9, false, "[0 1] true"},
		{"the copy ends inside the segment", 3, 9, false, "[0 1 2 3 4 5 6] false"},
		{"and the rest of that is unreadable", 3, 9, true, "[0 1 2] true"},
		{"the History fails at the damage", 6, 2, false, "[0 1] true"},
		{"it fails where the log is intact", 6, 3, false, "[0 1 2 3 4 5 6] false"},
		{"it fails where the log is unreadable", 6, 3, true, "[0 1 2] true"},
	} {
		f, saved, _ := withHistory(t)
		saved.spare = row.spare
		saved.fails = func(o chunk.Offset) bool { return o == row.failing }
		file := segfile.SegmentFile(f.log.segments.all()[1].name)
		f.edit(file, func(b []byte) []byte { b[bytes.Index(b, saved.chunks[2])+len(saved.chunks[2])-1] ^= 1; return b })
		if row.truncated {
			f.edit(file, func(b []byte) []byte { return b[:10] })
			_, _ = f.log.Integrity.Check(file)
		}
		offsets, err := f.readUntilError(Spec{Kind: First})
		if got := fmt.Sprint(offsets, errors.Is(err, ErrDamaged)); got != row.want {
			t.Errorf("%s: %s, want %s: %v", row.name, got, row.want, err)
		}
	}
}
