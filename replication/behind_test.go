package replication

import (
	"testing"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
)

// Each row gives a leader's state in every second, and the seconds in which its follower is behind
// (b) or its stream is stuck (s).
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
		{"no majority answers", func(s int) state { return state{1, 5 + min(s, 1), 5 + s/15, 5 + s/15} }, ".........ssssss....."},
	} {
		var w DelayWatch
		got := ""
		for second := range len(row.want) {
			s := row.at(second)
			behind, stuck := w.Look(time.Unix(int64(second), 0), []LeaderProgress{{
				Stream: 7, Epoch: chunk.Epoch(s.epoch), Tail: chunk.LSN(s.tail), Commit: chunk.LSN(s.commit),
				Followers: []Follower{{Node: "n2", Behind: uint64(s.tail - s.acked)}},
			}})
			switch {
			case len(stuck) > 0:
				got += "s"
			case behind.Has("n2", 7):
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
