package peers

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// joinJitter is the longest heartbeat interval, which is Kafka's. A join comes at a random time within it, because
// members that started together also heartbeat together.
const joinJitter = 5 * time.Second

// TestJoin lets the last member of a quiet group join and leave in each round. It measures from the start of that
// member's client until every partition has its final owner. The members and the brokers have their default settings.
func TestJoin(t *testing.T) {
	medians := map[string]time.Duration{} // of Millrace's joins, by protocol
	forGroupBrokers(t, []string{"consumer", "cooperative"}, func(t *testing.T, b groupBroker, protocol string) {
		g := startMeasuredGroup(t, b.addr, protocol)
		t.Logf("%d members settle in %v", *groupMembers-1, g.add(*groupMembers-1).settled)
		g.wantProtocol(protocol)
		var joins, leaves []groupPhase
		for round := range *rounds {
			time.Sleep(rand.N(joinJitter))
			joins = append(joins, g.add(1))
			time.Sleep(rand.N(joinJitter))
			leaves = append(leaves, g.removeLast())
			t.Logf("the join takes %v, and the leave %v", joins[round].settled, leaves[round].settled)
		}
		group := fmt.Sprintf("%s, %s, %d members on %d partitions", b.name, protocol, *groupMembers, *groupPartitions)
		join := printPhases(group+": a join", joins)
		printPhases(group+": a leave", leaves)
		if b.millrace != nil {
			medians[protocol] = join
		} else if ours, measured := medians[protocol]; measured {
			fmt.Printf("FIGURE %s: a join settles %.1f times as fast as on Kafka (goal 2.0)\n", protocol, join.Seconds()/ours.Seconds())
		}
	})
}

// printPhases returns the median time to settle.
func printPhases(what string, phases []groupPhase) time.Duration {
	var times []time.Duration
	var moved []int
	for _, p := range phases {
		times = append(times, p.settled)
		moved = append(moved, p.moved)
	}
	slices.Sort(times)
	median := times[len(times)/2]
	fmt.Printf("FIGURE %s settles in %.2f s (median of %d, from %.2f to %.2f), and moves %d to %d partitions\n",
		what, median.Seconds(), len(times), times[0].Seconds(), slices.Max(times).Seconds(), slices.Min(moved), slices.Max(moved))
	return median
}

// wantProtocol fails if franz-go has fallen back to the classic protocol, which it does in silence.
func (g *measuredGroup) wantProtocol(protocol string) {
	listed, err := kmsg.NewPtrListGroupsRequest().RequestWith(g.t.Context(), g.producer)
	check(g.t, err)
	if len(listed.Groups) != 1 || (listed.Groups[0].GroupType == "consumer") != (protocol == "consumer") {
		g.t.Fatalf("the broker lists the groups %+v, want one with the protocol %q", listed.Groups, protocol)
	}
}
