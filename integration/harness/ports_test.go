package harness

import "testing"

// Each pool stands for a test process. Nothing listens on the ports, as if all nodes were stopped.
func TestPorts_poolsShareNone(t *testing.T) {
	var pools [2]portPool
	owners := map[string]int{}
	for turn := range 40 {
		addrs, err := pools[turn%2].take(12)
		if err != nil || len(addrs) != 12 {
			t.Fatalf("got %v, %v", addrs, err)
		}
		for _, addr := range addrs {
			if owner, taken := owners[addr]; taken {
				t.Fatalf("pool %d got %s, which pool %d has", turn%2, addr, owner)
			}
			owners[addr] = turn % 2
		}
	}
}
