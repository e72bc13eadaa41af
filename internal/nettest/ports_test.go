package nettest

import "testing"

// Each pool stands for a test process. Nothing listens on the ports, as if all nodes were stopped.
func TestPorts_poolsShareNone(t *testing.T) {
	var pools [2]portPool
	owners := map[int]int{}
	for turn := range 6 * portsPerBlock {
		port, err := pools[turn%2].take()
		if err != nil {
			t.Fatal(err)
		}
		if owner, taken := owners[port]; taken {
			t.Fatalf("pool %d got port %d, which pool %d has", turn%2, port, owner)
		}
		owners[port] = turn % 2
	}
}
