package check

import (
	"slices"
	"sort"
	"time"

	"github.com/millrace/millrace/integration/history"
)

// rejoinWithin is how long a repaired node may take to learn what it has missed.
const rejoinWithin = tolerance * 2 * time.Second

type faults []*history.Fault

// during returns the faults that overlap a period.
func (list faults) during(from, to time.Duration) faults {
	return filter(list, func(f *history.Fault) bool { return f.Start <= to && f.End >= from })
}

// harming returns the faults that keep a node from working. The empty name stands for any node.
func (list faults) harming(node string) faults {
	return filter(list, func(f *history.Fault) bool {
		return (f.Effect == history.Down || f.Effect == history.Impaired) && (node == "" || slices.Contains(f.Nodes, node))
	})
}

// behindSince returns the time since which a node may have missed news, as seen at the end of an
// operation. It is the operation's start if the node was healthy.
func (list faults) behindSince(op *history.Op) time.Duration {
	since := op.Start
	for _, f := range list.during(op.Start-rejoinWithin, op.End).harming(op.Node) {
		since = min(since, f.Start)
	}
	return since
}

// hasMajority reports whether faults certainly leave a majority of the replicas that the stream
// had at a given time.
func (s *stream) hasMajority(list faults, at time.Duration) bool {
	harmed := map[string]bool{}
	for _, f := range list.harming("") {
		for _, node := range f.Nodes {
			harmed[node] = true
		}
	}
	if s.Operated { // its replicas change, and some of them do not count yet
		i := sort.Search(len(s.censuses), func(i int) bool { return s.censuses[i].Start > at })
		return len(harmed) == 0 || 2*len(harmed) < fewestVoters(s.censuses[:min(i+1, len(s.censuses))], at)
	}
	i := sort.Search(len(s.leaders), func(i int) bool { return s.leaders[i].At > at })
	return len(harmed) == 0 || i > 0 && 2*len(harmed) < len(s.leaders[i-1].Replicas)
}
