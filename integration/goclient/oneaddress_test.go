package goclient

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Five nodes advertise one load balancer, and streams have three replicas. No client has a setting for that.
func TestOneAddress(t *testing.T) {
	t.Parallel()
	c := harness.StartBehindBalancer(t, 5)
	t.Run("start positions", func(t *testing.T) { startsOnEachNode(t, c) })
	for _, row := range []struct {
		name, stream string
		check        func(*testing.T, *harness.Node)
	}{
		{"filter", "colours", filterSkipsChunks},
		{"sub-batches", "batches", subBatchesReachBothProtocols},
		{"group", "orders", groupTakesTurns},
		{"group on a super stream", "all-0", groupSharesPartitions},
		{"stored offsets", "stored", offsetsAreStored},
		{"commands", "lines", commandsWork},
	} {
		t.Run(row.name, func(t *testing.T) {
			c.LeadTo(func(n *harness.Node) bool { return n.Lacks(row.stream) })
			row.check(t, c.Front)
		})
	}
	t.Run("our client loses its node", func(t *testing.T) { ourClientReturns(t, c) })
}

// startsOnEachNode publishes three chunks of ten messages, subscribes at each position on each node,
// and publishes one more.
func startsOnEachNode(t *testing.T, c *harness.BalancedCluster) {
	const name, chunk, total = "starts", 10, 30
	env := environment(t, c.Front)
	declare(t, env, name)
	p := publish(t, env, name, nil)
	var between time.Time // the first chunk is older, and the second is not
	for i := range total {
		if i == chunk {
			between = passWholeSecond()
		}
		p.frame(i, chunk)
		p.await((i + 1) / chunk * chunk)
	}
	for _, n := range c.Nodes { // next and last need the last commit on every replica
		rig.Eventually(t, n.Name+" knows the end", func() bool {
			return n.Lacks(name) || rig.GetJSON[admin.Stream](t, n, "/api/v1/streams/%2F/"+name+"?node="+n.Name).NextOffset == total
		})
	}

	var checks []func()
	at := stream.OffsetSpecification{}
	for _, n := range c.Nodes {
		c.LeadTo(func(other *harness.Node) bool { return other == n })
		env, channel := environment(t, c.Front), openAMQP(t, c.Front)
		for _, start := range []struct {
			stream stream.OffsetSpecification
			amqp   any
			first  int
		}{
			{at.First(), "first", 0},
			{at.Offset(15), int64(15), 15},
			{at.Timestamp(between.UnixMilli()), between, chunk},
			{at.Last(), "last", total - chunk},
			{at.Next(), "next", total},
		} {
			got, what := make(chan delivery, total+1), fmt.Sprint(start.amqp, " on ", n.Name)
			consume(t, env, name, start.stream, func(d delivery) { got <- d })
			overAMQP := channel.consumeFrom(name, start.amqp)
			checks = append(checks, func() {
				wantBodies(t, "a stream consumer from "+what, got, start.first, total+1)
				wantBodies(t, "an AMQP consumer from "+what, overAMQP, start.first, total+1)
			})
		}
	}
	p.frame(total, 1)
	for _, check := range checks {
		check()
	}
}

// passWholeSecond returns a time that lies between the chunks before the call and those after it. AMQP has only whole
// seconds. Chunks get the time that the nodes agree on, which differs from this clock by the delay of their readings.
func passWholeSecond() time.Time {
	const margin = 200 * time.Millisecond
	second := time.Now().Add(margin).Truncate(time.Second).Add(time.Second)
	time.Sleep(time.Until(second) + margin)
	return second
}

// consumeFrom acks every message.
func (c amqpChannel) consumeFrom(name string, offset any) <-chan delivery {
	c.t.Helper()
	harness.Must(c.t, c.Qos(100, 0, false))
	deliveries, err := c.Consume(name, "", false, false, false, false, amqp091.Table{"x-stream-offset": offset})
	harness.Must(c.t, err)
	got := make(chan delivery, 1000)
	go func() {
		for d := range deliveries {
			offset, _ := d.Headers["x-stream-offset"].(int64)
			_ = d.Ack(false) // the test may have ended
			got <- delivery{offset, string(d.Body)}
		}
	}()
	return got
}

func wantBodies(t *testing.T, who string, got <-chan delivery, first, end int) {
	t.Helper()
	for i := first; i < end; i++ {
		if d, want := await(t, got, who), (delivery{int64(i), string(body(i))}); d != want {
			t.Fatalf("%s got %v, want %v", who, d, want)
		}
	}
}

func subBatchesReachBothProtocols(t *testing.T, n *harness.Node) {
	const name, total = "batches", 500
	env := environment(t, n)
	declare(t, env, name)
	p := publish(t, env, name, stream.NewProducerOptions().SetSubEntrySize(50).SetCompression(stream.Compression{}.Gzip()))
	for i := range total {
		p.frame(i, 100)
	}
	p.await(total)
	got := make(chan delivery, total)
	consume(t, env, name, stream.OffsetSpecification{}.Offset(125), func(d delivery) { got <- d })
	wantBodies(t, "a stream consumer", got, 125, total)
	wantBodies(t, "an AMQP consumer", openAMQP(t, n).consumeFrom(name, int64(125)), 125, total)
}

// offsetsAreStored lets the consumers of both protocols continue each other's work.
func offsetsAreStored(t *testing.T, n *harness.Node) {
	const name, reader = "stored", "billing"
	publisher := openAMQP(t, n)
	publisher.declare(name)
	for i := range 10 {
		publisher.publish("", name, amqp091.Publishing{Body: body(i)})
	}
	env := environment(t, n)
	awaitStored := func(want int64) {
		rig.Eventually(t, fmt.Sprint("the stored offset is ", want), func() bool {
			offset, err := env.QueryOffset(reader, name)
			return err == nil && offset == want
		})
	}
	_, err := env.NewConsumer(name, func(c stream.ConsumerContext, _ *amqp.Message) {
		if c.Consumer.GetOffset() == 3 {
			_ = c.Consumer.StoreOffset() // awaitStored notices a failure
		}
	}, stream.NewConsumerOptions().SetConsumerName(reader).SetManualCommit().SetOffset(stream.OffsetSpecification{}.First()))
	harness.Must(t, err)
	awaitStored(3)
	d := await(t, openAMQP(t, n).consume(name, reader), "a delivery")
	if string(d.Body) != string(body(4)) {
		t.Fatalf("the AMQP consumer resumes at %q", d.Body)
	}
	harness.Must(t, d.Ack(false))
	awaitStored(4)
}

func commandsWork(t *testing.T, n *harness.Node) {
	n.Run(t, "check", "advertised").Want(0, n.Stream+" answers, which all 5 nodes tell clients")
	n.Run(t, "stream", "create", "lines").Want(0)
	n.StartCommand(t, strings.NewReader("hello\n"), "publish", "lines").Finish().Want(0)
	n.Run(t, "consume", "lines").Want(0, "hello")
}

// ourClientReturns kills the node of a publisher and a consumer. They come back through the balancer.
func ourClientReturns(t *testing.T, c *harness.BalancedCluster) {
	const name = "ours"
	c.Front.Run(t, "stream", "create", name).Want(0)
	victim := c.Nodes[slices.IndexFunc(c.Nodes, func(n *harness.Node) bool { return n.Lacks(name) })]
	c.LeadTo(func(n *harness.Node) bool { return n == victim })
	ours, err := client.Open(t.Context(), client.Config{Addr: c.Front.Stream}, client.Options{Reference: "writer"})
	harness.Must(t, err)
	defer ours.Close()
	got := make(chan delivery, 2)
	go ours.Consume(t.Context(), name, "", func(_ context.Context, m client.Message) error { //nolint:errcheck // it ends with the test
		got <- delivery{int64(m.Offset), string(m.Body)}
		return nil
	})
	for i := range 2 {
		harness.Must(t, ours.Publish(t.Context(), name, client.Message{Body: body(i)}))
		wantBodies(t, "our consumer", got, i, i+1)
		c.LeadTo(func(n *harness.Node) bool { return n.Lacks(name) })
		victim.Kill()
	}
}
