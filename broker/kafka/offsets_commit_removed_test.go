package kafka

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestFencedMember_lastsUntilTheApplicationMustHavePolled(t *testing.T) {
	for pollInterval, want := range map[time.Duration]time.Duration{time.Second: fencedTimeMin, time.Hour: time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			var f fencedMember
			c := &caller{nonce: "a"}
			if f.noteJoin(c, pollInterval); f.is(c) {
				t.Fatal("a first join is fenced")
			}
			f.note(c)
			f.noteJoin(c, pollInterval)
			f.noteJoin(&caller{nonce: "b"}, 2*time.Hour)
			time.Sleep(want - time.Nanosecond)
			before := f.is(c)
			time.Sleep(time.Nanosecond)
			if !before || f.is(c) {
				t.Errorf("with a poll interval of %v, it is fenced before %v: %v, and after: %v", pollInterval, want, before, f.is(c))
			}
		})
	}
}
