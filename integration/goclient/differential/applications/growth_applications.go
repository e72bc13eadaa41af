package applications

import "strings"

// A Change is what an operator does to a super stream while its application is stopped.
type Change string

// After each of these, the super stream has two partitions, and the application must read the second from offset 0.
const (
	Rewind Change = "rewind" // to the first messages of both
	Grow   Change = "grow"
	Bind   Change = "bind"
	Import Change = "import" // Grow, and then an import of definitions with both partitions
)

// A partitioned is an Application that reads a super stream, and stores offsets. Its Start may also be last.
//
// Java has further kinds of manual Tracking. With before, during and after, the library's timer fires at that point of the
// subscription. With untimed it is off. Python's blind is manual tracking in a group without a listener.
type partitioned struct {
	Application
	change Change
}

func allPartitioned(client string) (all []partitioned) {
	ways := map[string]string{
		"go":         "named-automatic named-manual group-manual", // automatic tracking skips messages at a rebalance
		"javascript": "named-manual group-manual",
		"python":     "unnamed-manual named-manual group-manual group-blind",
		"java":       "named-automatic named-before named-during named-after group-automatic group-untimed group-before group-during group-after",
	}
	for way := range strings.FieldsSeq(ways[client]) {
		kind, tracking, _ := strings.Cut(way, "-")
		add := func(start string, changes ...Change) {
			for _, change := range changes {
				all = append(all, partitioned{Application{Client: client, Kind: kind, Tracking: tracking, Start: start}, change})
			}
		}
		add("first", Rewind, Grow, Bind)
		add("next", Rewind, Grow, Bind, Import)
		add("last", Grow)
		add("time", Grow)
	}
	return all
}

func (a partitioned) name() string { return a.Name() + "-" + string(a.change) }

// mayMiss returns how many messages the application may miss of those that wait for it at a partition's start (P1, P2).
func (a partitioned) mayMiss(waiting int) int {
	dropsName := a.Client == "javascript" && a.Kind != "group"
	unnamed := a.Kind == "unnamed" || dropsName
	switch {
	case a.Start == "last", a.Start == "time", a.Start == "next" && unnamed:
		return waiting
	case a.Kind == "group" && a.Tracking == "before":
		return 1
	}
	return 0
}
