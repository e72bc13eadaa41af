//go:build cases

package upgrades

import (
	"errors"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Beside a node of 0.8, a node with the Kafka port starts, joins, serves its other clients and can roll back. Its port says
// why it waits, and opens without a restart after the last upgrade. From then on, 0.8 refuses the data.
func TestUpgrade_kafkaPortWaitsForTheLastNode(t *testing.T) {
	t.Parallel()
	c := harness.Release08.StartCluster(t, 3, harness.WithKafka)
	first := c.Nodes[0]
	emptied := c.Nodes[1]
	last := c.Nodes[2]
	upgrade := func(n *harness.Node) {
		t.Helper()
		n.Stop()
		harness.Must(t, n.TryUpgrade())
	}
	rollBack := func() error { return first.TryDowngrade(harness.Release08) }

	awaitVoters(t, c)
	upgrade(first)
	wantKafkaWaiting(t, first, emptied)
	emptied.Stop()
	harness.Must(t, os.RemoveAll(emptied.DataDir))
	harness.Must(t, emptied.TryUpgrade())
	awaitVoters(t, c)
	wantKafkaWaiting(t, first, last)
	wantKafkaWaiting(t, emptied, last)
	rig.WantEachServes(t, c.Nodes, "mixed")

	if code := first.Stop(); code != 0 {
		t.Errorf("a node whose port waits has ended with %d", code)
	}
	harness.Must(t, rollBack())
	rig.WantEachServes(t, c.Nodes[:1], "back")
	upgrade(first)

	upgrade(last)
	for _, n := range c.Others(last) {
		rig.Eventually(t, n.Name+" opens its port", func() bool { return strings.Contains(n.LogSinceStart(), "the Kafka port is open") })
	}
	rig.Eventually(t, "status drops the advice", func() bool { return !strings.Contains(first.Run(t, "status").Text(), "Kafka port waits") })
	t.Run("kcat", func(t *testing.T) {
		first.Run(t, "stream", "create", "orders").Want(0)
		for _, n := range c.Nodes {
			harness.Kcat(t, n.Kafka, n.Name+"\n", harness.KcatAsGuest, "-P -t orders")
		}
		if got := harness.Kcat(t, first.Kafka, "", harness.KcatAsGuest, "-C -t orders -c 3"); got != "n1\nn2\nn3\n" {
			t.Errorf("kcat has read %q", got)
		}
	})

	first.Stop()
	refusesUnchanged(t, first, rollBack, "upgrade this node to 0.11.0 or later")
}

func awaitVoters(t *testing.T, c *harness.Cluster) {
	t.Helper()
	rig.Eventually(t, "all nodes vote", func() bool {
		var now admin.Cluster
		err := c.Nodes[0].Call("GET", "/api/v1/cluster", nil, &now)
		return err == nil && len(now.Members) == len(c.Nodes) && !slices.ContainsFunc(now.Members, func(m admin.Member) bool { return !m.Voter })
	})
}

// wantKafkaWaiting also checks that status succeeds, because scripts wait for that before they upgrade the next node.
func wantKafkaWaiting(t *testing.T, n, old *harness.Node) {
	t.Helper()
	why := regexp.MustCompile(`Kafka port waits.*needs version 0\.9\.0 on all nodes, and \W+` + old.Name + `\W+ runs 0\.8`)
	rig.Eventually(t, "the log of "+n.Name+" names "+old.Name, func() bool { return why.MatchString(n.LogSinceStart()) })
	rig.Eventually(t, "status succeeds and names "+old.Name, func() bool {
		status := n.Run(t, "status")
		return status.Code == 0 && why.MatchString(status.Out)
	})
	if _, err := net.Dial("tcp", n.Kafka); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("the waiting port of %s does not refuse a client: %v", n.Name, err)
	}
	n.Request("GET", n.Management+"/api/health/checks/protocol-listener/kafka", nil).Want(t, 503)
}

// A single node waits for nobody, so its port is open as soon as it is ready.
func TestUpgrade_kafkaPortOfASingleNode(t *testing.T) {
	t.Parallel()
	n := harness.Release08.Start(t, harness.WithKafka)
	n.Stop()
	harness.Must(t, n.TryUpgrade())
	if strings.Contains(n.Log(), "Kafka port waits") {
		t.Error("the port has waited")
	}
	if list := harness.Kcat(t, n.Kafka, "", "-L"); !strings.Contains(list, "at "+n.Kafka) {
		t.Errorf("kcat lists %s", list)
	}
}
