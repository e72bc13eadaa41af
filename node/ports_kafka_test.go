package node

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/internal/nettest"
)

// The metadata never lists this node's Kafka address, as if the quorum were lost right after the node's admission.
func TestKafka_unlistedPortHoldsUpNeitherStartNorStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sockets := memorySockets{Network: new(nettest.Network)}
		member := startInMemory(t, sockets, 2)["n1"]
		n := newNode(sockets, member.config, member.version, hclog.NewNullLogger())
		n.cluster = member.cluster
		n.config.KafkaAdvertised = "127.0.0.1:9092"
		n.ports.Kafka = make([]ReservedPort, 1) // opening it would panic

		began := time.Now()
		if err := n.serveKafka(t.Context()); err != nil || time.Since(began) != kafkaStartTimeout {
			t.Errorf("the start went on after %v, with the error %v", time.Since(began), err)
		}
		if why := n.kafkaObstacle(n.cluster.View()); !n.kafka.waiting.Load() || !strings.Contains(why, "needs a quorum") {
			t.Errorf("the port does not report that it waits for a quorum: %q", why)
		}
		n.tasks.cancel()
		n.tasks.wait()
	})
}
