package kafka

import (
	"fmt"
	"maps"
	"testing"
)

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
