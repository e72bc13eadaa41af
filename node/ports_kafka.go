package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker/kafka"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/replication/protocol"
)

// kafkaStartTimeout is how long a start waits for the metadata to list the node's Kafka addresses. That usually takes
// one commit. But the quorum may just have been lost, and the other ports' clients must not wait for it.
const kafkaStartTimeout = 5 * time.Second

// kafkaGate is the state of the Kafka ports, which may open long after the start.
//
// Kafka's clients connect only to the addresses that the metadata lists, and nodes before 0.9 can't read those.
// So the ports refuse connections until all members are upgraded and this node has registered its addresses.
type kafkaGate struct {
	waiting atomic.Bool

	mu      sync.Mutex // held while the ports open, so that a stop doesn't close them in the middle
	stopped bool
}

// stop keeps the ports from opening any later.
func (g *kafkaGate) stop() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stopped = true
}

// serveKafka opens the Kafka ports, or leaves a task that opens them as soon as the metadata allows it.
func (n *Node) serveKafka(ctx context.Context) error {
	if len(n.ports.Kafka)+len(n.ports.KafkaTLS) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, kafkaStartTimeout)
	defer cancel()
	if n.cluster.View().Agreed() >= catalog.Release09 && n.awaitKafka(ctx, func(string) {}) {
		return n.openKafka()
	}
	n.kafka.waiting.Store(true)
	n.tasks.run(func(ctx context.Context) {
		if n.awaitKafka(ctx, func(why string) { n.log.Warn("the Kafka port waits", "why", why) }) {
			n.tasks.fail(n.openKafka())
		}
	})
	return nil
}

// awaitKafka waits until the ports may open, and reports each new obstacle. It returns false if ctx ends first.
func (n *Node) awaitKafka(ctx context.Context, report func(why string)) bool {
	changed := metaraft.NewSignal()
	defer n.cluster.Subscribe(func([]catalog.Change) { changed.Notify() })()
	for reported := ""; ; {
		why := n.kafkaObstacle(n.cluster.View())
		if why == "" {
			return true
		}
		if why != reported {
			reported = why
			report(why)
		}
		if !changed.Wait(ctx) {
			return false
		}
	}
}

// kafkaObstacle returns why the ports may not open yet, or "".
func (n *Node) kafkaObstacle(view *catalog.State) string {
	if err := view.Requires(catalog.Release09); err != nil && view.Raise() == nil {
		return err.Error()
	}
	self, member := view.Node(protocol.NodeID(n.config.NodeName))
	if !member || self.Kafka != n.config.KafkaAdvertised || self.KafkaTLS != n.config.KafkaTLSAdvertised {
		return "the metadata does not list its address yet, which needs a quorum"
	}
	return ""
}

func (n *Node) openKafka() error {
	n.kafka.mu.Lock()
	defer n.kafka.mu.Unlock()
	if n.kafka.stopped {
		return nil
	}
	sessions := kafka.Protocol(kafka.Config{
		ClusterID:     n.cluster.View().UniqueID(n.cluster.ID()),
		AutoCreate:    n.config.KafkaAutoCreate == "on",
		CompactTopics: n.config.KafkaCompactTopics == "keep",
		PacedCommits:  n.config.KafkaCommits == "paced",
		AnonymousUser: n.config.KafkaAnonymousUser,
		AddressByPeer: n.ports.kafkaByPeer,
		NoteHeartbeat: n.cluster.NoteHeartbeat,
		ConsumerNames: n.http.api.Peers.ConsumerNames,
		PlanTrim:      n.http.api.Peers.PlanTrim,
		Grow:          n.http.api.Kafka.Grow,
		Connected:     n.http.api.Kafka.Connected,
		Positions:     n.http.api.Kafka.Positions,
		DeleteOffsets: n.http.api.Kafka.DeleteOffsets,
		Sizes:         n.http.api.Kafka.Sizes,
	})
	if err := n.serveProtocol("Kafka clients", n.pausedWithoutService(n.ports.Kafka), n.pausedWithoutService(n.ports.KafkaTLS), sessions); err != nil {
		return err
	}
	if n.kafka.waiting.Swap(false) {
		n.log.Info("the Kafka port is open")
	}
	return nil
}
