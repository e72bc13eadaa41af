package notices

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l List
		short, long := Kind{"short", time.Minute}, Kind{"long", time.Hour}
		report := func(kind Kind, stream int) bool {
			return l.Report(kind, Subject{Stream: uint64(stream)}, func(previous fmt.Stringer) fmt.Stringer { return Text(fmt.Sprint(previous, "+")) })
		}
		for stream := range ofKindMax + 1 {
			if added := report(short, stream); added != (stream < ofKindMax) {
				t.Fatalf("notice %d: added is %v", stream, added)
			}
		}
		if got := l.Current(); len(got) != ofKindMax || got[0].Subject.Stream != 1 || got[ofKindMax-1].Subject.Stream != ofKindMax {
			t.Errorf("got %+v, want all but the oldest notice", got)
		}
		if !report(long, 0) {
			t.Error("one kind has pushed out another")
		}
		time.Sleep(40 * time.Second)
		if report(short, 7) {
			t.Error("a second report has added a notice")
		}
		time.Sleep(40 * time.Second)
		if got := l.Current(); len(got) != 2 || got[0].Text.String() != "<nil>++" || got[1].Kind != long {
			t.Errorf("got %+v, want the renewed notice and the long one", got)
		}
		time.Sleep(time.Hour)
		if got := l.Current(); len(got) > 0 {
			t.Errorf("%+v never ends", got)
		}
	})
}
