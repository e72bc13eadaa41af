package rig

import (
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/wire/amqp"
)

// ShardExpression selects the ShardedMessages for which InShards is true: some alone, and some in runs.
const ShardExpression = "shard IN ('7', '41', '42', '43')"

// InShards reports whether ShardExpression selects the message with a number.
func InShards(number int) bool {
	switch number % 100 {
	case 7, 41, 42, 43:
		return true
	}
	return false
}

// ShardedMessage has a number as its body, and the last two digits as the property "shard".
func ShardedMessage(number int) []byte {
	return amqp.AppendData(amqp.AppendProperties(nil, [][2]string{{"shard", strconv.Itoa(number % 100)}}), []byte(strconv.Itoa(number)))
}

// PublishSingly publishes the first ShardedMessages, each in a chunk of its own.
func PublishSingly(t *testing.T, conn *client.Conn, stream string, count int) {
	t.Helper()
	publisher, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: stream})
	harness.Must(t, err)
	for number := range count {
		_, err := publisher.Publish(ShardedMessage(number))
		harness.Must(t, err)
		harness.Must(t, publisher.Drain(t.Context()))
	}
}

// A DistantNode's stream has ReplaySingles messages that arrived one by one, and then batches up to ReplayMessages.
const ReplaySingles, ReplayMessages = 30_000, 35_000

// DistantNode is a node whose stream clients are 2 ms away.
type DistantNode struct {
	*harness.Node
	Addr string
	link harness.Link
}

// StartDistantNode starts a node, and fills a stream with ShardedMessages.
func StartDistantNode(t *testing.T, stream string, args ...string) *DistantNode {
	t.Helper()
	n := &DistantNode{Node: harness.Start(t, args...)}
	conn := Dial(t, n.Node)
	harness.Must(t, conn.Create(t.Context(), stream, map[string]string{"max-age": "7D"}))
	began := time.Now()
	PublishSingly(t, conn, stream, ReplaySingles)
	t.Logf("FIGURE single messages arrived at %.0f/s", ReplaySingles/time.Since(began).Seconds())
	n.Publish(t, stream, harness.Messages(ReplayMessages, ShardedMessage)[ReplaySingles:]...)
	n.link.SetRoundTrip(2 * time.Millisecond)
	node := []string{n.Stream}
	n.Addr = "localhost:" + strconv.Itoa(n.link.StartBalancer(t, func() []string { return node }))
	host, port, _ := net.SplitHostPort(n.Addr)
	n.AddArgs("--advertised-host", host, "--advertised-port", port)
	return n
}

// CompareReplays prints a client's rate with coalescing off and on. subscribe starts a consumer at Addr, and
// returns a function that waits for a range of messages and checks them.
func (n *DistantNode) CompareReplays(t *testing.T, subscribe func(*testing.T) (receive func(first, end int))) {
	carried := map[string]int64{}
	for _, setting := range []string{"off", "on"} {
		n.Kill()
		n.AddArgs("--stream-coalesce", setting)
		n.Restart()
		t.Run("coalescing "+setting, func(t *testing.T) {
			before, _ := n.link.Carried()
			receive := subscribe(t)
			receive(0, 1)
			began := time.Now()
			receive(1, ReplaySingles)
			t.Logf("FIGURE %s: %.0f messages/s over 2 ms", t.Name(), ReplaySingles/time.Since(began).Seconds())
			receive(ReplaySingles, ReplayMessages)
			after, _ := n.link.Carried()
			carried[setting] = after - before
		})
	}
	if 2*carried["on"] >= carried["off"] {
		t.Errorf("coalescing saves too few credits; the client has sent these bytes: %v", carried)
	}
}
