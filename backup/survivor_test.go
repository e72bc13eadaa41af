package backup

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
)

func TestSourceOf(t *testing.T) {
	stream := &catalog.Stream{Replicas: []catalog.Replica{
		{Node: "a", Voter: true}, {Node: "b", Voter: true}, {Node: "c", Voter: true, NonVoting: true}, {Node: "d"},
	}}
	a, b := Copy{Node: "a", Epoch: 1, LSN: 9}, Copy{Node: "b", Epoch: 1, LSN: 9}
	for name, row := range map[string]struct {
		copies [4]Copy
		want   string // the best node, whether the stream is stranded, and the nodes that are away
	}{
		"nobody answers":           {[4]Copy{}, " true [a b c]"},
		"an election can end":      {[4]Copy{a, b}, "a false [c]"},
		"a newer epoch wins":       {[4]Copy{a, {}, {Node: "c", Epoch: 2, LSN: 5}}, "c true [b]"},
		"a learner may be best":    {[4]Copy{a, {}, {}, {Node: "d", Epoch: 1, LSN: 10}}, "d true [b c]"},
		"damage loses a tie":       {[4]Copy{{Node: "a", Epoch: 1, LSN: 9, NonVoting: true, Damaged: true}, b}, "b true [c]"},
		"an empty copy is no copy": {[4]Copy{{}, {}, {Node: "c"}}, " true [a b]"},
	} {
		s := sourceOf(stream, row.copies[:])
		if got := fmt.Sprintf("%s %v %v", s.Best.Node, s.Stranded, s.Away); got != row.want {
			t.Errorf("%s: %q, want %q", name, got, row.want)
		}
	}
}
