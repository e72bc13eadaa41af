package kafka

import (
	"fmt"
	"maps"
	"slices"
	"testing"
)

// A drained node may still lead, so it stays listed. It coordinates no group while another broker can.
func TestListBrokers_sparesDrainedNodes(t *testing.T) {
	for name, x := range map[string]struct {
		members []member
		want    []string // the addresses that coordinate groups
	}{
		"one of two":     {[]member{{name: "a", address: "a:1", up: true, drained: true}, {name: "b", address: "b:1", up: true}}, []string{"b"}},
		"all":            {[]member{{name: "a", address: "a:1", up: true, drained: true}, {name: "b", address: "b:1", up: true, drained: true}}, []string{"a", "b"}},
		"the other down": {[]member{{name: "a", address: "a:1", up: true, drained: true}, {name: "b", address: "b:1"}}, []string{"a", "b"}},
		"one behind a balancer": {[]member{
			{name: "a", address: "lb:1", up: true, drained: true}, {name: "b", address: "lb:1", up: true}, {name: "c", address: "c:1", up: true},
		}, []string{"c", "lb"}},
	} {
		all := listBrokers(x.members, "a")
		if standIn := all.standIn("orders"); (standIn == all.self) != (name != "one of two") || !all.has(standIn) {
			t.Errorf("%s: %d stands in for a missing leader, and this node is %d", name, standIn, all.self)
		}
		hosts := map[string]bool{}
		for group := range 64 {
			hosts[all.coordinator(fmt.Sprint(group)).Host] = true
		}
		if got := slices.Sorted(maps.Keys(hosts)); !slices.Equal(got, x.want) || len(all.list) != 2 {
			t.Errorf("%s: %v coordinate, want %v; the list is %+v", name, got, x.want, all.list)
		}
	}
}

// Each address has one broker, and each node gives it the same id, whichever others are down.
func TestListBrokers_hasOneForEachAddress(t *testing.T) {
	members := []member{{name: "a", address: "lb:9092"}, {name: "b", address: "lb:9092"}, {name: "c", address: "c:9092"}, {name: "without"}}
	want := map[string]int32{"lb:9092": nodeNumber("lb:9092"), "c:9092": nodeNumber("c")}
	for up := range 1 << len(members) {
		for i := range members {
			members[i].up = up&(1<<i) != 0
		}
		for _, self := range members[:3] {
			if !self.up {
				continue
			}
			all := listBrokers(members, self.name)
			got := map[string]int32{}
			for _, b := range all.list {
				got[fmt.Sprint(b.Host, ":", b.Port)] = b.NodeID
			}
			listed := maps.Clone(want)
			if onlyCIsDown := up == 0b1011; onlyCIsDown {
				delete(listed, "c:9092")
			}
			if !maps.Equal(got, listed) || len(all.list) != len(got) || all.self != want[self.address] || all.numbers[self.name] != all.self {
				t.Errorf("%s lists %+v for %+v", self.name, all, members)
			}
		}
	}
}
