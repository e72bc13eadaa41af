package clients

import (
	"net/http"
	"slices"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Five nodes advertise one load balancer. It leads only to nodes without a replica of the stream, so
// every message is forwarded and relayed. The programs have no setting for that.
func TestOneAddress(t *testing.T) {
	harness.LongCase(t)
	for _, l := range slices.Concat(languages, amqpLibraries) {
		t.Run(l.name, func(t *testing.T) {
			skipUnlessChosen(t, l.name)
			p := l.install(t)
			c := harness.StartBehindBalancer(t, 5)
			try := func(feature, on string, check func(*testing.T, program, *harness.Node)) {
				if slices.Contains(l.lacks, feature) {
					return
				}
				t.Run(feature, func(t *testing.T) {
					c.LeadTo(func(n *harness.Node) bool { return n.Lacks(on) })
					check(t, p, c.Front)
				})
				c.Front.Request(http.MethodDelete, "/api/v1/streams/%2F/"+stream, nil) // a super stream stays
			}
			if slices.ContainsFunc(amqpLibraries, func(other language) bool { return other.name == l.name }) {
				try("resume", stream, func(t *testing.T, p program, n *harness.Node) {
					p.play(t, "publish", n.AMQP).publish(0, 3*round)
					resumeOn(t, p, n)
				})
				return
			}
			try("named publisher", stream, namedPublisher)
			try("sub-batches", stream, subBatches)
			try("filter", stream, filter)
			try("stored offsets", stream, storedOffsets)
			try("reconnection", stream, func(t *testing.T, p program, _ *harness.Node) { reconnectionThroughBalancer(t, p, c) })
			try("super stream group", stream+"-0", superStreamGroup)
		})
	}
}

// The stream's leader is killed, and later the consumer's node. Every message arrives once, in order.
func reconnectionThroughBalancer(t *testing.T, p program, c *harness.BalancedCluster) {
	createStream(t, c.Front)
	publisher := p.play(t, "publish-reconnecting", c.Front.Stream)
	consumer := p.play(t, "consume-reconnecting", c.Front.Stream)
	publisher.publish(0, 100)
	consumer.receives(0, 100)

	serving := consumerNode(t, c.Cluster, c.Front)
	leader := c.Named(rig.GetJSON[admin.Stream](t, c.Front, "/api/v1/streams/%2F/"+stream).Leader)
	for i, victim := range []*harness.Node{leader, serving} {
		victim.Kill()
		first := (i + 1) * round
		publisher.publish(first, first+round)
		consumer.receives(first, first+round)
		c.Restart(victim)
	}
}
