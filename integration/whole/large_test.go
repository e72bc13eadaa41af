package whole

import (
	"flag"
	"fmt"
	"strings"
	"testing"
)

var nodes = flag.Int("nodes", 0, "the size of the cluster of TestIdle and TestRackLoss")

const racks = 10

// largeCluster returns the steps that start a cluster in ten racks, and the nodes of the last rack.
func largeCluster(t *testing.T) (steps, lastRack string) {
	if *nodes == 0 {
		t.Skip("make whole NODES=30 runs it")
	}
	var script strings.Builder
	for _, node := range upTo(*nodes) {
		fmt.Fprintf(&script, "set n%d join=n1,n2,n3 expect=3 rack=r%d\n", node, node%racks)
		if node%racks == 0 {
			lastRack += " " + nodeName(node)
		}
	}
	fmt.Fprintf(&script, "start %s\nsettle\n", nodeNames(upTo(*nodes), " "))
	return script.String(), lastRack
}

func TestIdle(t *testing.T) {
	start, _ := largeCluster(t)
	for _, figure := range run(t, "idle", Script(start+"wait 10s\nidle 20s\n")).Figures {
		fmt.Println("FIGURE", figure)
	}
}

// A cluster with ten streams for each node loses a rack for good, and shrinks under load.
func TestRackLoss(t *testing.T) {
	start, rack := largeCluster(t)
	streams := 10 * *nodes
	result := run(t, "rack loss", Script(fmt.Sprintf("%straffic %d 2s\nwait 10s\nsettle\nlose%s\nwait 5s\nquorum\nremove%[3]s\nexpect gone%[3]s\n", start, streams, rack)))
	if result.Exempt != "" || result.Quorums == 0 {
		t.Errorf("the run has not checked all rules: %+v", result)
	}
	fmt.Printf("FIGURE %d nodes with %d streams have lost a rack: %d confirmed messages in %v of virtual time\n", *nodes, streams, result.Events["messages"], result.Took)
}
