package goclient

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

func TestAMQP_history(t *testing.T) {
	t.Parallel()
	servesHistoryOverAMQP(t, 16)
}

func TestAMQP_historyThousandStarts(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	servesHistoryOverAMQP(t, 1000)
}

// servesHistoryOverAMQP publishes ten times the local limit. A leader, a follower and a node without a replica serve it
// from a folder, also after a restart. A start by time is stored as the offset that the bucket has for it.
func servesHistoryOverAMQP(t *testing.T, starts int) {
	const parts, partMessages = 4, 330
	c := harness.StartCluster(t, 3, withAMQP, "--bucket-url", "file://"+t.TempDir(), "--bucket-interval", "500ms", "--bucket-uploads-per-second", "50",
		"--bucket-local-max-bytes", "128KiB", "--retention-interval", "100ms")
	s := &rig.NumberedNode{T: t, Node: c.Nodes[0], Next: map[string]int{}}
	s.Connect()
	s.Create("orders", "initial-cluster-size", "2")
	var seconds []time.Time
	for range parts {
		seconds = append(seconds, passWholeSecond())
		rig.Retry(t, rig.UsableWithin, func() error { return savedAll(s.Node) })
		s.Units("orders", partMessages/rig.UnitMessages)
	}
	rig.Eventually(t, "the local limit", func() bool { return s.Describe("orders").History.Messages > (parts-2)*partMessages })

	check := func(n *harness.Node) {
		channel := openAMQP(t, n)
		harness.Must(t, channel.Qos(20, 0, false))
		read := func(arguments amqp091.Table, from, count int) {
			t.Helper()
			tag := fmt.Sprint(rand.Uint64())
			deliveries, err := channel.Consume("orders", tag, false, false, false, false, arguments)
			harness.Must(t, err)
			for offset := from; offset < from+count; offset++ {
				d := await(t, deliveries, "a delivery")
				if d.Headers["x-stream-offset"] != int64(offset) || !slices.Equal(d.Body, rig.NumberedMessage(offset)) {
					t.Fatalf("%s delivers offset %v with %.20q for %v, want %d", n.Name, d.Headers["x-stream-offset"], d.Body, arguments, offset)
				}
				if count > 1 {
					harness.Must(t, d.Ack(false))
				}
			}
			harness.Must(t, channel.Cancel(tag, false))
		}
		read(amqp091.Table{"x-stream-offset": "first"}, 0, s.Next["orders"])
		for range starts / 2 {
			offset, part := rand.IntN(s.Next["orders"]), rand.IntN(parts)
			read(amqp091.Table{"x-stream-offset": int64(offset)}, offset, 1)
			read(amqp091.Table{"x-stream-offset": seconds[part]}, part*partMessages, 1)
		}
		reference := fmt.Sprint(n.Name, rand.Uint64())
		read(amqp091.Table{"x-stream-offset": seconds[1], "x-stream-offset-reference": reference}, partMessages, 1)
		if r := rig.GetJSON[admin.TrackingEntry](t, n, "/api/v1/streams/%2F/orders/tracking/"+reference); r.Value != partMessages-1 {
			t.Errorf("%s has stored %+v", n.Name, r)
		}
	}
	for _, n := range c.Nodes {
		check(n)
	}
	for _, n := range c.Nodes {
		n.Kill()
	}
	c.Restart(c.Nodes...)
	c.Leader("orders")
	for _, n := range c.Nodes {
		check(n)
	}
}

// savedAll returns nil if the bucket has all of the node's one stream.
func savedAll(n *harness.Node) error {
	var status struct{ Streams []struct{ State string } }
	if err := n.Call("GET", "/api/v1/bucket", nil, &status); err != nil || len(status.Streams) != 1 || status.Streams[0].State != "saved" {
		return fmt.Errorf("the bucket has %+v: %v", status, err)
	}
	return nil
}
