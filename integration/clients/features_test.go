package clients

import (
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp"
	"github.com/millrace/millrace/wire/osiris/osiristest"
)

var features = []struct {
	name  string
	check func(*testing.T, program)
}{
	{"confirms", confirms},
	{"named publisher", onOneNode(namedPublisher)},
	{"sub-batches", onOneNode(subBatches)},
	{"filter", onOneNode(filter)},
	{"super stream group", onOneNode(superStreamGroup)},
	{"stored offsets", onOneNode(storedOffsets)},
	{"mirror of RabbitMQ", mirrorOfRabbit},
	{"TLS", overTLS},
	{"reconnection", reconnection},
}

func onOneNode(check func(*testing.T, program, *harness.Node)) func(*testing.T, program) {
	return func(t *testing.T, p program) { check(t, p, harness.Start(t)) }
}

// Confirmed messages are there after the node is killed and restarted.
func confirms(t *testing.T, p program) {
	n := harness.Start(t)
	publisher := p.play(t, "publish", n.Stream)
	publisher.publish(0, 1000)
	publisher.kill()
	n.Kill()
	n.Restart()
	p.play(t, "consume", n.Stream).receives(0, 1000)
}

// A restarted publisher repeats messages. The node confirms them and stores them once.
func namedPublisher(t *testing.T, p program, n *harness.Node) {
	conn := createStream(t, n)
	first := p.play(t, "publish-named", n.Stream)
	first.publish(0, 200)
	first.kill()
	p.play(t, "publish-named", n.Stream).publish(100, 300)
	p.play(t, "consume", n.Stream).receives(0, 300)
	if id, err := conn.QuerySequence(t.Context(), "writer", stream); id != 300 {
		t.Errorf("the last publishing id is %d, want 300; error: %v", id, err)
	}
}

// The node stores sub-batches as they are, and each message in them has its own offset.
func subBatches(t *testing.T, p program, n *harness.Node) {
	conn := createStream(t, n)
	p.play(t, "publish-batches", n.Stream).publish(0, 300)
	consumer := p.play(t, "consume", n.Stream)
	for number := range 300 {
		offset := number
		if p.batchOffsetsFromZero {
			offset %= round
		}
		consumer.expect(fmt.Sprintf("message %s %d %d", stream, offset, number))
	}

	var batched atomic.Bool
	_, err := conn.Subscribe(t.Context(), client.ConsumerConfig{
		Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetFirst},
		Deliver: func(d *client.Delivery) {
			if d.Header.Records > uint32(d.Header.Entries) {
				batched.Store(true)
			}
		},
	})
	harness.Must(t, err)
	rig.Within(t, "a chunk with a sub-batch arrives", hangs, batched.Load)
	sharedChunks(t, p, conn, consumer, 300)
	if !p.batchOffsetsFromZero {
		importedStream(t, p)
	}
}

// importedStream resumes a consumer inside a hole of a stream that RabbitMQ wrote.
func importedStream(t *testing.T, p program) {
	n := harness.Start(t)
	n.Run(t, "stream", "import", "../cases/backups/testdata/rabbitmq/whole", stream).Want(0)
	conn := rig.Dial(t, n)
	defer conn.Abort()
	var want []string
	var stored uint64 // the last offset before the first hole
	harness.Must(t, rig.ReadRecords(t.Context(), conn, stream, wire.FromOffset(0), 150, func(r client.Record) error {
		if body, _ := amqp.Body(r.Message); uint64(r.Offset) > stored+1 {
			want = append(want, fmt.Sprintf("message %s %d %s", stream, r.Offset, body))
		} else {
			stored = uint64(r.Offset)
		}
		return nil
	}))
	harness.Must(t, conn.StoreOffset("reader", stream, stored))
	_, err := conn.QueryOffset(t.Context(), "reader", stream)
	harness.Must(t, err)
	consumer := p.play(t, "consume-stored", n.Stream)
	for _, line := range want[:round/2] { // some programs stop after 100 offsets, and holes count then
		consumer.expect(line)
	}
}

// sharedChunks sends one frame in which plain messages and sub-batches of five take turns. The
// frame has more parts than a consumer has credits.
func sharedChunks(t *testing.T, p program, conn *client.Conn, consumer *process, first int) {
	var shared atomic.Bool
	_, err := conn.Subscribe(t.Context(), client.ConsumerConfig{
		Stream: stream, Offset: wire.FromOffset(uint64(first)),
		Deliver: func(d *client.Delivery) {
			if d.Header.Entries > 2 && d.Header.Records > uint32(d.Header.Entries) {
				shared.Store(true)
			}
		},
	})
	harness.Must(t, err)
	publisher, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: stream, FrameMessages: 1000})
	harness.Must(t, err)
	var want []string
	number := first
	next := func(offset int) []byte {
		want = append(want, fmt.Sprintf("message %s %d %d", stream, offset, number))
		number++
		return amqp.AppendData(nil, fmt.Append(nil, number-1))
	}
	for id := range uint64(200) {
		if id%4 < 2 {
			harness.Must(t, publisher.Send(id, next(number)))
			continue
		}
		var bodies [][]byte
		for offset := range 5 {
			if !p.batchOffsetsFromZero {
				offset = number
			}
			bodies = append(bodies, next(offset))
		}
		harness.Must(t, publisher.SendSubBatch(id, chunk.CompressionGzip, bodies...))
	}
	harness.Must(t, publisher.Drain(t.Context()))
	for _, line := range want {
		consumer.expect(line)
	}
	rig.Within(t, "sub-batches share a chunk", hangs, shared.Load)
}

// The node skips red chunks. No chunk has both colours, because each round waits for its confirms.
func filter(t *testing.T, p program, n *harness.Node) {
	createStream(t, n)
	p.play(t, "publish-filtered", n.Stream).publish(0, 400)
	p.env = slices.Concat(p.env, []string{"FILTER=blue"})
	consumer := p.play(t, "consume-filtered", n.Stream)
	consumer.receives(100, 200)
	consumer.receives(300, 400)
}

// Two single active consumers share three partitions. The second gets all three when the first dies.
func superStreamGroup(t *testing.T, p program, n *harness.Node) {
	const total = 300
	publisher := p.play(t, "publish-partitioned", n.Stream)
	first := p.play(t, "consume-group", n.Stream)
	awaitGroups(t, n, 1)
	second := p.play(t, "consume-group", n.Stream)
	awaitGroups(t, n, 2)
	publisher.publish(0, total)

	shares := map[*process][]string{}
	owners := map[string]*process{stream + "-0": first, stream + "-1": second, stream + "-2": first}
	seen := map[int]bool{}
	for range total {
		from, line := nextOfEither(first, second)
		var partition string
		var offset, number int
		_, err := fmt.Sscanf(line, "message %s %d %d", &partition, &offset, &number)
		if err != nil || owners[partition] != from || seen[number] || number >= total {
			t.Fatalf("%q is malformed, repeated, or reached the wrong consumer", line)
		}
		seen[number] = true
		shares[from] = append(shares[from], line)
	}
	if len(shares) != 2 {
		t.Fatal("one consumer received every message")
	}

	first.kill()
	var inherited []string
	for range shares[first] {
		inherited = append(inherited, second.next())
	}
	slices.Sort(inherited)
	slices.Sort(shares[first])
	if !slices.Equal(inherited, shares[first]) {
		t.Errorf("the second consumer took over %q, want %q", inherited, shares[first])
	}
}

func nextOfEither(a, b *process) (*process, string) {
	select {
	case line := <-a.lines:
		return a, line
	case line := <-b.lines:
		return b, line
	case <-time.After(hangs):
		a.t.Fatalf("neither consumer printed anything for %v", hangs)
		return nil, ""
	}
}

// awaitGroups waits until each partition has that many consumers and the right one is active.
func awaitGroups(t *testing.T, n *harness.Node, members int) {
	t.Helper()
	rig.Within(t, fmt.Sprintf("%d consumers share the partitions", members), hangs, func() bool {
		var groups []struct {
			Partition int
			Members   []struct{ Role string }
		}
		harness.Must(t, n.Call(http.MethodGet, "/api/v1/groups", nil, &groups))
		for _, g := range groups {
			if len(g.Members) != members || g.Members[g.Partition%members].Role != "active" {
				return false
			}
		}
		return len(groups) == 3
	})
}

// A restarted consumer continues after the offset that it stored.
func storedOffsets(t *testing.T, p program, n *harness.Node) {
	conn := createStream(t, n)
	p.play(t, "publish-named", n.Stream).publish(0, 300)
	for _, first := range []int{0, 100} {
		consumer := p.play(t, "consume-stored", n.Stream)
		consumer.receives(first, first+100)
		rig.Within(t, "the offset is stored", hangs, func() bool {
			offset, err := conn.QueryOffset(t.Context(), "reader", stream)
			return err == nil && offset == uint64(first+99)
		})
		consumer.kill()
	}
}

// The consumer's offset comes from RabbitMQ, and a hole follows it.
func mirrorOfRabbit(t *testing.T, p program) {
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	offsetOf := func(n int) chunk.Offset { return chunk.Offset(n + n/10) }
	for n := 0; n < 200; n += 10 {
		messages := osiristest.Chunk{Offset: offsetOf(n), Timestamp: 1}
		for i := range 10 {
			messages.Entries = append(messages.Entries, chunk.AppendSimple(nil, client.WrapData(nil, fmt.Append(nil, n+i))))
		}
		stored := osiristest.Offset("reader", uint64(offsetOf(min(n+9, 99))))
		source.Append(stream, messages, osiristest.Chunk{Type: chunk.Delta, Offset: offsetOf(n) + 10, Items: [][]byte{stored}})
	}
	site.Run("mirror create old", source.Flags...)
	site.Run("mirror status old --wait")
	site.Run("mirror promote old --force")
	consumer := p.play(t, "consume-stored", site.Stream)
	for n := 100; n < 150; n++ { // some programs stop 100 offsets after the stored one
		consumer.expect(fmt.Sprintf("message %s %d %d", stream, offsetOf(n), n))
	}
}

// The client verifies the node's certificate and follows Metadata to the TLS port.
func overTLS(t *testing.T, p program) {
	n := harness.StartSecure(t)
	p.env = []string{"CA_FILE=" + n.File("ca.crt")}
	p.play(t, "publish", n.StreamTLS).publish(0, 300)
	p.play(t, "consume", n.StreamTLS).receives(0, 300)
}

// The stream's leader is killed, and later the consumer's node. Every message arrives once, in order.
func reconnection(t *testing.T, p program) {
	c := harness.StartCluster(t, 3)
	createStream(t, c.Nodes[0])
	harness.Must(t, c.AwaitFollowed(stream))
	leader := c.Leader(stream)
	seed := c.Others(leader)[0]
	publisher := p.play(t, "publish-reconnecting", seed.Stream)
	consumer := p.play(t, "consume-reconnecting", seed.Stream)
	publisher.publish(0, 100)
	consumer.receives(0, 100)

	leader.Pause() // Only the next leader can confirm this round.
	publisher.startRound(100)
	leader.Kill()
	publisher.awaitConfirms()
	consumer.receives(100, 200)
	c.Restart(leader)

	// This node restarts at once, because it may be the only one that the program knows.
	serving := consumerNode(t, c, seed)
	serving.Kill()
	c.Restart(serving)
	publisher.publish(200, 300)
	consumer.receives(200, 300)
}

func consumerNode(t *testing.T, c *harness.Cluster, ask *harness.Node) *harness.Node {
	t.Helper()
	var consumers struct{ Items []struct{ Node string } }
	rig.Within(t, "the consumer is listed", hangs, func() bool {
		harness.Must(t, ask.Call(http.MethodGet, "/api/v1/consumers", nil, &consumers))
		return len(consumers.Items) > 0
	})
	return c.Named(consumers.Items[0].Node)
}

// createStream uses Millrace's own client and returns its connection.
func createStream(t *testing.T, n *harness.Node) *client.Conn {
	t.Helper()
	conn, err := client.Dial(t.Context(), client.Config{Addr: n.Stream})
	harness.Must(t, err)
	t.Cleanup(conn.Abort)
	harness.Must(t, conn.Create(t.Context(), stream, nil))
	return conn
}
