package catalog

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/replication/protocol"
)

// A fleet is the members of a group on a super stream. Like the Go client, each has a connection for each partition.
type fleet struct {
	*world
	random  *rand.Rand
	groups  []GroupRef
	live    map[string][]GroupChange // each member's newest joins, by partition
	history []GroupChange
}

var fleetNodes = []protocol.NodeID{"n1", "n2", "n3"}

func (f *fleet) change(c GroupChange) {
	f.state, _, _ = f.state.Do(Command{Body: &ChangeGroups{[]GroupChange{c}}})
	for g := range f.state.Groups() {
		reading := slices.DeleteFunc(slices.Clone(g.Members), func(m Member) bool { return m.Role != Active || m.Reach == PresumedDown })
		if len(reading) > 1 {
			f.t.Fatalf("two members are active: %+v", g)
		}
	}
}

func (f *fleet) subscribe(id string, partition int, nodes []protocol.NodeID) {
	join := GroupChange{
		Do: Join, Group: f.groups[partition], Partition: partition, Instance: Instance{ID: id, Joins: uint64(len(f.history))},
		Member: MemberID{Node: nodes[f.random.IntN(len(nodes))], Connection: fmt.Sprint(id, "/", len(f.history))},
	}
	f.live[id][partition] = join
	f.history = append(f.history, join)
	f.change(join)
}

func (f *fleet) restart(node protocol.NodeID, ids []string) {
	f.ok(&ReachMembers{node, []Reach{Connected, Disconnected, PresumedDown}[f.random.IntN(3)]})
	others := slices.DeleteFunc(slices.Clone(fleetNodes), func(n protocol.NodeID) bool { return n == node })
	for partition := range f.groups {
		for _, i := range f.random.Perm(len(ids)) {
			if f.live[ids[i]][partition].Member.Node == node {
				f.subscribe(ids[i], partition, others)
			}
		}
	}
	f.ok(&ReachMembers{node, Connected})
}

func (f *fleet) step() {
	ids := slices.Sorted(maps.Keys(f.live))
	switch event := f.random.IntN(6); {
	case event < 2 || len(ids) < 2:
		id := fmt.Sprint(f.random.Uint64()) // clocks differ, so a new member may sort anywhere
		f.live[id] = make([]GroupChange, len(f.groups))
		for partition := range f.groups {
			f.subscribe(id, partition, fleetNodes)
		}
	case event == 2:
		delete(f.live, ids[f.random.IntN(len(ids))])
	case event == 3:
		f.subscribe(ids[f.random.IntN(len(ids))], f.random.IntN(len(f.groups)), fleetNodes)
	case event == 4:
		f.restart(fleetNodes[f.random.IntN(3)], ids)
	default: // a thawed node retries an old join
		f.change(f.history[f.random.IntN(len(f.history))])
	}
}

// settle does what the nodes do: it removes closed subscriptions, and answers for those that should stop.
// It returns each member's number of partitions.
func (f *fleet) settle() map[string]int {
	counts := map[string]int{}
	for g := range f.state.Groups() {
		for _, m := range g.Members {
			id, _, _ := strings.Cut(m.Connection, "/")
			change := GroupChange{Group: f.groups[g.Partition], Member: m.MemberID}
			switch {
			case f.live[id] == nil || f.live[id][g.Partition].Member != m.MemberID:
				change.Do = Leave
			case m.Role == Stopping:
				change.Do = Stopped
			case m.Role == Active:
				counts[id]++
			}
			if change.Do != "" {
				f.change(change)
				return f.settle()
			}
		}
	}
	return counts
}

// After any reconnects, restarts of nodes, joins and leaves, the members' numbers of partitions differ by at most one.
func TestGroup_staysBalanced(t *testing.T) {
	for seed := range uint64(100) {
		f := &fleet{world: newWorld(t, "n1", "n2", "n3"), random: rand.New(rand.NewPCG(seed, 0)), live: map[string][]GroupChange{}}
		for _, id := range fleetNodes {
			f.ok(&PutNode{ID: id, Disk: "disk-" + string(id), Version: "0.6.0"})
		}
		f.ok(f.state.Raise())
		for i := range 1 + f.random.IntN(8) {
			f.stream(fmt.Sprint("s-", i), "n1")
			f.groups = append(f.groups, GroupRef{"/", fmt.Sprint("s-", i), "app"})
		}
		for range 12 {
			for range 1 + f.random.IntN(4) {
				f.step()
			}
			counts, least, sum := f.settle(), len(f.groups)/len(f.live), 0
			for id := range f.live {
				sum += counts[id]
				if counts[id] < least || counts[id] > least+1 {
					t.Fatalf("seed %d: %d members share %d partitions as %v", seed, len(f.live), len(f.groups), counts)
				}
			}
			if sum != len(f.groups) {
				t.Fatalf("seed %d: %d of %d partitions are read", seed, sum, len(f.groups))
			}
		}
	}
}
