package console

import (
	"fmt"
	"testing"
	"time"
)

func TestAddUnstored(t *testing.T) {
	t.Parallel()
	read := &leaderStats{Messages: 5, StoredOffsets: 1, Readers: []reader{{Reference: "a"}}}
	shared := &leaderStats{Messages: 7, StoredOffsets: 1, Readers: []reader{{Reference: "b", Lag: 2}}}
	empty := &leaderStats{}
	incomplete := &leaderStats{Messages: 9, StoredOffsets: 2, Readers: []reader{{Reference: "b", Lag: 1}}}
	other := &leaderStats{Messages: 3}
	addUnstored([][]*leaderStats{{read, shared, shared, empty, incomplete}, {shared, other}}, time.Now())
	for f, want := range map[*leaderStats]string{read: "b=5 a=0 ", shared: "a=7 b=2 ", empty: "", incomplete: "b=1 ", other: "b=3 "} {
		got := ""
		for _, r := range f.Readers {
			got += fmt.Sprintf("%s=%d ", r.Reference, r.Lag)
		}
		if got != want {
			t.Errorf("the partition with %d messages has the lags %q, want %q", f.Messages, got, want)
		}
	}
}

func TestAddUnstored_countsWhatDoesNotFit(t *testing.T) {
	t.Parallel()
	read := &leaderStats{Messages: 1, StoredOffsets: readersMax}
	for i := range readersMax {
		read.Readers = append(read.Readers, reader{Reference: fmt.Sprint(i)})
	}
	unread := &leaderStats{Messages: 1}
	addUnstored([][]*leaderStats{{read, unread}}, time.Now())
	if len(unread.Readers) != readersMax/2 || unread.StoredOffsets != readersMax {
		t.Errorf("the unread partition lists %d of %d consumers", len(unread.Readers), unread.StoredOffsets)
	}
}
