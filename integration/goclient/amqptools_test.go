package goclient

import (
	"encoding/json"
	"slices"
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A tool reads "orders" without consumer arguments, and requeues every hundredth delivery. It requeues no message
// twice, because with a backlog of exactly 100 it would otherwise hit the same one on each connection.
type tool struct {
	t          *testing.T
	node       *harness.Node // to which it reconnects
	deliveries <-chan amqp091.Delivery
	count      int
	handled    map[string]bool
	requeued   map[string]bool
}

func (c *tool) connect() {
	rig.Retry(c.t, time.Minute, func() (err error) {
		c.deliveries, err = openAMQP(c.t, c.node).Consume("orders", "", false, false, false, false, nil)
		return err
	})
}

// read returns when the tool has handled so many different messages.
func (c *tool) read(messages int) {
	for len(c.handled) < messages {
		d := await(c.t, c.deliveries, "a missing message")
		if d.Acknowledger == nil {
			c.connect()
			continue
		}
		c.count++
		if c.count%100 == 0 && !c.requeued[string(d.Body)] {
			c.requeued[string(d.Body)] = true
			_ = d.Nack(false, true) // the next delivery shows a lost connection
		} else {
			c.handled[string(d.Body)] = true
			_ = d.Ack(false)
		}
	}
}

// With the tag resume, a tool gets every confirmed message although its node and then the leader die. status
// reports a second consumer of its user.
func TestAMQP_toolMissesNothing(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3, withAMQP)
	site := rig.Site{T: t, Node: cluster.Nodes[0]}
	site.Run("stream create orders")
	site.Run("user tags guest administrator resume")
	confirmed := 0
	publish := func(n *harness.Node) {
		p := openAMQP(t, n)
		for end := confirmed + 130; confirmed < end; {
			confirm := must(p.PublishWithDeferredConfirm("", "orders", false, false, amqp091.Publishing{Body: []byte(strconv.Itoa(confirmed))}))
			await(t, confirm.Done(), "a confirm")
			if confirm.Acked() {
				confirmed++
			}
		}
	}
	c := &tool{t: t, node: cluster.Others(cluster.Leader("orders"))[0], handled: map[string]bool{}, requeued: map[string]bool{}}
	publish(c.node)
	c.connect()
	for _, killsLeader := range []bool{false, true} {
		harness.Must(t, cluster.AwaitFollowed("orders"))
		c.read(confirmed - 20)
		victim := c.node
		if killsLeader {
			victim = cluster.Leader("orders")
		}
		victim.Kill()
		c.node = cluster.Others(victim)[0]
		publish(c.node)
		c.read(confirmed - 50)
		cluster.Restart(victim)
	}
	c.read(confirmed)

	isShared := func() bool {
		problems := rig.GetJSON[admin.Cluster](t, c.node, "/api/v1/cluster").Applications
		return slices.ContainsFunc(problems, func(p admin.Problem) bool { return p.Kind == "offset_shared" })
	}
	site.Run("stream create refunds")
	var last amqpChannel
	for _, n := range cluster.Nodes[:2] {
		last = openAMQP(t, n)
		must(last.Consume("refunds", "", false, false, false, false, nil))
	}
	rig.Eventually(t, "the shared offset is reported", isShared)
	harness.Must(t, last.Close())
	rig.Eventually(t, "the report ends", func() bool { return !isShared() })
}

func TestConsumerList_showsFiltersAndUnackedMessages(t *testing.T) {
	t.Parallel()
	n := harness.Start(t, withAMQP)
	c := openAMQP(t, n)
	c.declare("orders")
	n.Publish(t, "orders", harness.Messages(100, rig.ShardedMessage)...)
	const filter = "x-sql:" + rig.ShardExpression
	harness.Must(t, c.Qos(100, 0, false))
	must(c.Consume("orders", "", false, false, false, false, amqp091.Table{"x-stream-offset": "first", "x-stream-filter": filter}))
	must(rig.Dial(t, n).Subscribe(t.Context(), client.ConsumerConfig{
		Stream: "orders", Offset: rig.FromFirst, Expression: rig.ShardExpression, Deliver: func(*client.Delivery) {},
	}))
	var listed []admin.Consumer
	rig.Eventually(t, "both consumers have 4 matches of 100", func() bool {
		harness.Must(t, json.Unmarshal([]byte(n.Run(t, "consumer", "list", "-o", "json").Out), &listed))
		return len(listed) == 2 && !slices.ContainsFunc(listed, func(c admin.Consumer) bool { return c.Filter != filter || c.Consumed != 4 || c.Skipped != 96 })
	})
	if oldest := listed[1].OldestUnacked; oldest == nil || *oldest != 7 {
		t.Errorf("the AMQP consumer is %+v", listed[1])
	}
}
