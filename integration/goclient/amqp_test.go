package goclient

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/integration/harness"
)

const withAMQP = "--amqp-addr=localhost:0"

// amqpChannel is a channel in confirm mode on a connection of its own.
type amqpChannel struct {
	*amqp091.Channel
	t    *testing.T
	conn *amqp091.Connection
}

func openAMQP(t *testing.T, n *harness.Node) amqpChannel {
	return openAMQPAt(t, "amqp://guest:guest@"+n.AMQP, amqp091.Config{})
}

func openAMQPAt(t *testing.T, url string, config amqp091.Config) amqpChannel {
	t.Helper()
	conn, err := amqp091.DialConfig(url, config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() }) // the node may be gone already
	c := amqpChannel{t: t, conn: conn}
	c.Channel, err = conn.Channel()
	harness.Must(t, err)
	harness.Must(t, c.Confirm(false))
	return c
}

func (c amqpChannel) declare(name string) amqp091.Queue {
	c.t.Helper()
	queue, err := c.QueueDeclare(name, true, false, false, false, amqp091.Table{"x-queue-type": "stream"})
	harness.Must(c.t, err)
	return queue
}

func (c amqpChannel) publish(exchange, key string, m amqp091.Publishing) {
	c.t.Helper()
	confirm, err := c.PublishWithDeferredConfirm(exchange, key, false, false, m)
	harness.Must(c.t, err)
	await(c.t, confirm.Done(), "a confirm")
	if !confirm.Acked() {
		c.t.Fatal("the message is refused")
	}
}

// consume reads from the first message, or after the tag's stored offset.
func (c amqpChannel) consume(name, tag string) <-chan amqp091.Delivery {
	c.t.Helper()
	harness.Must(c.t, c.Qos(100, 0, false))
	deliveries, err := c.Consume(name, tag, false, false, false, false, amqp091.Table{"x-stream-offset": "first", "x-stream-automatic-offset-tracking": true})
	harness.Must(c.t, err)
	return deliveries
}

// Every kind of property crosses between the protocols in both directions. A consumer resumes after
// its acks, and operators see and close a client with a certificate.
func TestAMQP_oneNode(t *testing.T) {
	n := harness.StartSecure(t, withAMQP, "--amqp-tls-addr=localhost:0")
	t.Run("declares, publishes and resumes", func(t *testing.T) { amqpResumes(t, n.Node) })
	t.Run("properties reach stream clients", func(t *testing.T) { amqpToStream(t, n.Node) })
	t.Run("properties come from stream clients", func(t *testing.T) { amqpFromStream(t, n.Node) })
	t.Run("operators see and close a client with a certificate", func(t *testing.T) { amqpIsManaged(t, n) })
}

func amqpResumes(t *testing.T, n *harness.Node) {
	c := openAMQP(t, n)
	c.declare("orders")
	harness.Must(t, c.ExchangeDeclare("shop", "topic", true, false, false, false, nil))
	harness.Must(t, c.QueueBind("orders", "order.#", "shop", false, nil))
	for i := range 10 {
		c.publish("shop", "order.new", amqp091.Publishing{Body: body(i)})
	}
	c.publish("shop", "other", amqp091.Publishing{})
	if queue := c.declare("orders"); queue.Messages != 10 {
		t.Errorf("the stream has %d messages", queue.Messages)
	}
	for _, from := range []int{0, 4} {
		c := openAMQP(t, n)
		deliveries := c.consume("orders", "billing")
		for i := from; i < from+4; i++ {
			d := await(t, deliveries, "a delivery")
			if d.Headers["x-stream-offset"] != int64(i) || string(d.Body) != string(body(i)) {
				t.Fatalf("got %q with %v, want message %d", d.Body, d.Headers, i)
			}
			harness.Must(t, d.Ack(false))
		}
		harness.Must(t, c.conn.Close())
	}
	if offset, err := environment(t, n).QueryOffset("billing", "orders"); offset != 7 {
		t.Errorf("a stream client finds the offset %d, %v", offset, err)
	}
}

func amqpToStream(t *testing.T, n *harness.Node) {
	at := time.Unix(1_700_000_000, 0)
	sent := amqp091.Publishing{
		ContentType: "text/plain", ContentEncoding: "gzip", DeliveryMode: 2, Priority: 3, CorrelationId: "c", ReplyTo: "a b", Expiration: "5000",
		MessageId: "m", Timestamp: at, Type: "kind", UserId: "guest", AppId: "app", Body: []byte(strings.Repeat("b", 300<<10)),
		Headers: amqp091.Table{
			"text": "ü", "flag": true, "i8": int8(-1), "u8": uint8(1), "i16": int16(-2), "i32": int32(-3), "i64": int64(-4), "f32": float32(0.5), "f64": 1.5,
			"time": at, "none": nil, "x-list": []any{"a", int32(1)}, "x-table": amqp091.Table{"k": "v"},
		},
	}
	c := openAMQP(t, n)
	c.declare("out")
	c.publish("", "out", sent)

	d := await(t, c.consume("out", "c"), "a delivery")
	delete(d.Headers, "x-stream-offset")
	if back := (amqp091.Publishing{
		Headers: d.Headers, ContentType: d.ContentType, ContentEncoding: d.ContentEncoding, DeliveryMode: d.DeliveryMode, Priority: d.Priority,
		CorrelationId: d.CorrelationId, ReplyTo: d.ReplyTo, Expiration: d.Expiration, MessageId: d.MessageId, Timestamp: d.Timestamp,
		Type: d.Type, UserId: d.UserId, AppId: d.AppId, Body: d.Body,
	}); !reflect.DeepEqual(back, sent) {
		t.Errorf("an AMQP consumer gets %.200v", back)
	}

	messages := make(chan *amqp.Message, 1)
	_, err := environment(t, n).NewConsumer("out", func(_ stream.ConsumerContext, m *amqp.Message) { messages <- m },
		stream.NewConsumerOptions().SetOffset(stream.OffsetSpecification{}.First()))
	harness.Must(t, err)
	m := await(t, messages, "a message")
	p, h := m.Properties, m.Header
	got := fmt.Sprintln(p.MessageID, p.CorrelationID, p.ReplyTo, p.ContentType, p.ContentEncoding, p.CreationTime.Unix(), string(p.UserID), p.GroupID,
		h.Durable, h.Priority, h.TTL, m.Annotations["x-routing-key"], m.Annotations["x-basic-type"], m.Annotations["x-list"], m.Annotations["x-table"])
	if want := "m c /queues/a%20b text/plain gzip 1700000000 guest app true 3 5s out kind [a 1] map[k:v]\n"; got != want || string(m.GetData()) != string(sent.Body) {
		t.Errorf("a stream consumer gets %d bytes with\n%swant\n%s", len(m.GetData()), got, want)
	}
	for name, value := range sent.Headers {
		got := m.ApplicationProperties[name]
		if when, ok := got.(time.Time); ok {
			got = when.Local()
		}
		if !strings.HasPrefix(name, "x-") && !reflect.DeepEqual(got, value) {
			t.Errorf("a stream consumer gets the header %s as %#v", name, got)
		}
	}
}

func amqpFromStream(t *testing.T, n *harness.Node) {
	at := time.Unix(1_700_000_000, 0)
	env := environment(t, n)
	declare(t, env, "in")
	m := amqp.NewMessage([]byte("body"))
	m.Properties = &amqp.MessageProperties{
		MessageID: uint64(7), CorrelationID: amqp.UUID{15: 1}, UserID: []byte("u"), ReplyTo: "/queues/a%20b",
		ContentType: "text/plain", ContentEncoding: "gzip", CreationTime: at.Add(999 * time.Millisecond), GroupID: "app",
	}
	m.Annotations = amqp.Annotations{"x-basic-type": "kind", "x-own": int16(2), "hidden": 1}
	m.ApplicationProperties = map[string]any{"text": "ü", "flag": true, "u8": uint8(1), "i32": int32(-3), "u64": uint64(4), "f64": 1.5, "time": at, "bytes": []byte("b")}
	p := publish(t, env, "in", nil)
	p.batch = append(p.batch, m)
	p.flush()
	p.await(1)

	d := await(t, openAMQP(t, n).consume("in", "c"), "a delivery")
	got := fmt.Sprintln(d.RoutingKey, d.MessageId, d.CorrelationId, d.UserId, d.ReplyTo, d.ContentType, d.ContentEncoding, d.Timestamp.UnixMilli(), d.AppId, d.Type, string(d.Body))
	if want := "in 7 urn:uuid:00000000-0000-0000-0000-000000000001 u a b text/plain gzip 1700000000000 app kind body\n"; got != want {
		t.Errorf("an AMQP consumer gets\n%swant\n%s", got, want)
	}
	if want := (amqp091.Table{
		"x-stream-offset": int64(0), "x-own": int16(2),
		"text": "ü", "flag": true, "u8": uint8(1), "i32": int32(-3), "u64": int64(4), "f64": 1.5, "time": at, "bytes": "b",
	}); !reflect.DeepEqual(d.Headers, want) {
		t.Errorf("an AMQP consumer gets the headers %#v", d.Headers)
	}
}

func amqpIsManaged(t *testing.T, n *harness.SecureNode) {
	_, addr, _ := strings.Cut(n.Log(), "amqp_tls=")
	c := openAMQPAt(t, "amqps://"+strings.Fields(addr)[0], amqp091.Config{TLSClientConfig: n.Client(t, "guest"), SASL: []amqp091.Authentication{&amqp091.ExternalAuth{}}})
	c.declare("managed")
	c.publish("", "managed", amqp091.Publishing{})
	await(t, c.consume("managed", "watched"), "a delivery")
	for path, want := range map[string]string{
		"/api/connections": `"protocol":"AMQP 0-9-1"`, "/api/consumers": `"consumer_tag":"watched"`, "/api/stream/consumers": "[]", "/api/stream/connections": "[]",
		"/api/health/checks/protocol-listener/amqp": `"ok"`,
	} {
		n.Request("GET", n.Management+path, nil).Want(t, 200, want)
	}
	if channels, err := n.Metric("/metrics", "millrace_amqp_channels"); channels != 1 {
		t.Errorf("the metrics count %v channels: %v", channels, err)
	}
	var list []struct{ Name, Protocol, Mechanism string }
	harness.Must(t, json.Unmarshal([]byte(n.Run(t, "connection", "list", "-o", "json").Want(0)), &list))
	if len(list) != 1 || list[0].Protocol != "amqp" || list[0].Mechanism != "EXTERNAL" {
		t.Fatalf("connection list has %+v", list)
	}
	closed := c.conn.NotifyClose(make(chan *amqp091.Error, 1))
	n.Run(t, "connection", "close", list[0].Name).Want(0)
	if err := await(t, closed, "the close"); err == nil || err.Code != amqp091.ConnectionForced {
		t.Errorf("the client hears %v", err)
	}
}

// The leader is killed under a publisher on another node. No acknowledged message is missing or
// stored twice, and the channel stays open. Handovers lose no message of a publisher without
// confirms.
func TestAMQP_threeNodes(t *testing.T) {
	cluster := harness.StartCluster(t, 3, withAMQP)
	t.Run("a publisher without confirms loses nothing when the leader hands over", func(t *testing.T) { amqpHandsOver(t, cluster) })
	t.Run("the leader dies under a publisher on another node", func(t *testing.T) { amqpLeaderDies(t, cluster) })
}

// amqpHandsOver moves the leader to the publisher's node, away from it, and between the other two.
func amqpHandsOver(t *testing.T, cluster *harness.Cluster) {
	c := openAMQP(t, cluster.Named("n1"))
	c.declare("moving")
	plain, err := c.conn.Channel()
	harness.Must(t, err)
	stop, sent := make(chan struct{}), make(chan int)
	go func() {
		i := 0
		for tick := time.Tick(200 * time.Microsecond); plain.Publish("", "moving", false, false, amqp091.Publishing{Body: body(i)}) == nil; {
			select {
			case <-tick:
				i++
			case <-stop:
				sent <- i + 1
				return
			}
		}
	}()
	for _, to := range []string{"n2", "n1", "n3", "n2"} {
		cluster.Named("n1").Run(t, "replica", "transfer", "moving", to).Want(0)
	}
	close(stop)
	count := await(t, sent, "the publisher")
	c.publish("", "moving", amqp091.Publishing{Body: body(count)})
	deliveries := c.consume("moving", "c")
	for i := range count + 1 {
		d := await(t, deliveries, "a delivery")
		if string(d.Body) != string(body(i)) {
			t.Fatalf("got %q, want message %d of %d", d.Body, i, count)
		}
		harness.Must(t, d.Ack(false))
	}
}

func amqpLeaderDies(t *testing.T, cluster *harness.Cluster) {
	const window = 100
	openAMQP(t, cluster.Named("n1")).declare("s")
	leader := cluster.Leader("s")
	c := openAMQP(t, cluster.Others(leader)[0])
	var acked []int
	var pending []*amqp091.DeferredConfirmation
	for i, killedAt := 0, -1; killedAt < 0 || len(acked) < killedAt+5*window; i++ {
		confirm, err := c.PublishWithDeferredConfirm("", "s", false, false, amqp091.Publishing{Body: []byte(strconv.Itoa(i))})
		harness.Must(t, err) // so the channel is open
		pending = append(pending, confirm)
		if i >= window {
			await(t, pending[i-window].Done(), "a confirm")
			if pending[i-window].Acked() {
				acked = append(acked, i-window)
			}
		}
		if i == 5*window {
			leader.Kill()
			killedAt = i
		}
	}
	if refused := len(pending) - window - len(acked); refused > 2*window {
		t.Errorf("%d messages are refused, but only a window of them was under way", refused)
	}
	var stored []int
	for deliveries := c.consume("s", "c"); len(stored) == 0 || stored[len(stored)-1] < acked[len(acked)-1]; {
		d := await(t, deliveries, "a delivery")
		number, _ := strconv.Atoi(string(d.Body))
		if len(stored) > 0 && number <= stored[len(stored)-1] {
			t.Fatalf("message %d follows %d", number, stored[len(stored)-1])
		}
		stored = append(stored, number)
		harness.Must(t, d.Ack(false))
	}
	for _, number := range acked {
		if _, found := slices.BinarySearch(stored, number); !found {
			t.Fatalf("the acknowledged message %d is missing", number)
		}
	}
}
