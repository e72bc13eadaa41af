package replication

import (
	"testing"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
)

// Each row gives a leader's state in every second, and the seconds in which its follower is behind
// (b), or its stream is slow (s) or stuck (S).
func TestDelayWatch(t *testing.T) {
	type state struct{ epoch, tail, commit, acked int }
	for _, row := range []struct {
		name string
		at   func(second int) state
		want string
	}{
		{"idle", func(int) state { return state{1, 5, 5, 5} }, "...................."},
		{"busy, hundreds of chunks behind", func(s int) state { return state{1, 100*s + 400, 100*s + 300, 100 * s} }, "...................."},
		{"stops, and lacks one chunk", func(s int) state { n := 5 + min(s/2, 1); return state{1, n, n, 5} }, "..........bbbbbbbbbb"},
		{"always nine seconds behind", func(s int) state { return state{1, s + 9, s + 9, s} }, "........bbbbbbbbbbbb"},
		{"catches up", func(s int) state { return state{1, s + 1, s + 1, s / 12 * s} }, "........bbbb........"},
		{"loses its session for a moment", func(s int) state { return state{1, 5, 5, 5 * min(s%10, 1)} }, "...................."},
		{"a new epoch starts afresh", func(s int) state { return state{1 + s/10, 5, 5, 0} }, "........bb........bb"},
		{"no majority answers", func(s int) state { return state{1, 5 + min(s, 1), 5 + s/15, 5 + s/15} }, ".........SSSSSS....."},
		{"commits take nine seconds", func(s int) state { return state{1, s + 9, s, s} }, "........ssssssssssss"},
	} {
		var w DelayWatch
		got := ""
		for second := range len(row.want) {
			s := row.at(second)
			found := w.Look(time.Unix(int64(second), 0), []LeaderProgress{{
				Stream: 7, Epoch: chunk.Epoch(s.epoch), Tail: chunk.LSN(s.tail), Commit: chunk.LSN(s.commit), Pending: s.tail > s.commit,
				Followers: []Follower{{Node: "n2", Behind: uint64(s.tail - s.acked)}},
			}})
			switch {
			case len(found.Stuck) > 0:
				got += "S"
			case len(found.Slow) > 0:
				got += "s"
			case found.Behind.Has("n2", 7):
				got += "b"
			default:
				got += "."
			}
		}
		if got != row.want {
			t.Errorf("%s:\n got %s\nwant %s", row.name, got, row.want)
		}
	}
}

// In each row, messages wait for a log whose tail does not move.
func TestDelayWatch_waitingForTheLog(t *testing.T) {
	for _, row := range []struct {
		name  string
		at    func(look uint64) LeaderProgress
		stuck bool
	}{
		{"the disk hangs", func(uint64) LeaderProgress { return LeaderProgress{Pending: true} }, true},
		{"the disk is full", func(uint64) LeaderProgress { return LeaderProgress{Pending: true, Full: true} }, false},
		{"all are duplicates", func(look uint64) LeaderProgress { return LeaderProgress{Pending: true, Confirmed: look} }, false},
	} {
		var w DelayWatch
		for look := range uint64(20) {
			found := w.Look(time.Unix(int64(look), 0), []LeaderProgress{row.at(look)})
			if got := len(found.Stuck) > 0; got != (row.stuck && look >= 8) {
				t.Errorf("%s: stuck is %v at look %d", row.name, got, look)
			}
		}
	}
}
