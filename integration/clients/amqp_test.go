package clients

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp"
)

var amqpLibraries = []language{
	{name: "pika", build: pipInstall, command: python},
	{name: "amqplib", build: javascript.build, command: javascript.command},
	{name: "amqp-java", build: mavenBuild, command: java},
}

// startWithAMQP gives the node an AMQP port that stays the same after a restart.
func startWithAMQP(t *testing.T) *harness.Node {
	return harness.Start(t, "--amqp-addr", nettest.FreeAddress(t))
}

func TestAMQP(t *testing.T) {
	for _, l := range amqpLibraries {
		t.Run(l.name, func(t *testing.T) {
			skipUnlessChosen(t, l.name)
			p := l.install(t)
			t.Run("resume", func(t *testing.T) { resume(t, p) })
			t.Run("properties in", func(t *testing.T) { propertiesIn(t, p) })
			t.Run("properties out", func(t *testing.T) { propertiesOut(t, p) })
		})
	}
}

// Confirmed messages survive a kill. Consumers resume at an offset, and after their acks.
func resume(t *testing.T, p program) {
	n := startWithAMQP(t)
	publisher := p.play(t, "publish", n.AMQP)
	publisher.publish(0, 3*round)
	publisher.kill()
	n.Kill()
	n.Restart()
	resumeOn(t, p, n)
}

// resumeOn reads a stream of three rounds.
func resumeOn(t *testing.T, p program, n *harness.Node) {
	p.play(t, "consume", n.AMQP).receives(0, 3*round)
	conn := rig.Dial(t, n)
	defer conn.Close()
	for first := 0; first < 2*round; first += round {
		consumer := p.play(t, "consume-stored", n.AMQP)
		consumer.receives(first, first+round)
		rig.Eventually(t, "the last ack is the stored offset", func() bool {
			offset, err := conn.QueryOffset(t.Context(), "reader", stream)
			return err == nil && int(offset) == first+round-1
		})
		consumer.kill()
	}
	p.env = []string{"OFFSET=250"}
	p.play(t, "consume", n.AMQP).receives(250, 3*round)
}

// With the tag resume, a consumer without arguments gets what was published before its first start and
// during its restart, and the message that it has requeued.
func TestResumeTag(t *testing.T) {
	skipUnlessChosen(t, "pika")
	p := language{name: "pika", build: pipInstall, command: python}.install(t)
	n := startWithAMQP(t)
	rig.WantCommand(t, n, "user tags guest administrator resume", 0, "")
	publisher := p.play(t, "publish", n.AMQP)
	publisher.publish(0, round)
	p.env = []string{"REQUEUE=90"}
	consumer := p.play(t, "consume-plain", n.AMQP)
	consumer.receives(0, 91)
	for consumer.next() != "closed 320" {
	}
	publisher.publish(round, 2*round)
	p.env = nil
	p.play(t, "consume-plain", n.AMQP).receives(90, 2*round)
}

func sameJSON(t *testing.T, got, want string) {
	t.Helper()
	var a, b any
	harness.Must(t, json.Unmarshal([]byte(want), &b))
	if err := json.Unmarshal([]byte(got), &a); err != nil || !reflect.DeepEqual(a, b) {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

// A stream client gets every property that the library has published.
func propertiesIn(t *testing.T, p program) {
	n := startWithAMQP(t)
	p.play(t, "publish-properties", n.AMQP).expect("confirmed")
	conn := rig.Dial(t, n)
	defer conn.Close()
	messages := make(chan []byte, 1)
	_, err := conn.Subscribe(t.Context(), client.ConsumerConfig{
		Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetFirst},
		Deliver: func(d *client.Delivery) {
			for record := range d.Records() {
				messages <- slices.Clone(record.Message)
			}
		},
	})
	harness.Must(t, err)
	message := <-messages
	// amqp.Decode leaves the header out: durable, priority 5, a ttl of 60,000 ms, and first-acquirer.
	if header := "005370c00a04415005700000ea6041"; fmt.Sprintf("%.15x", message) != header {
		t.Errorf("the message is %x, and should begin with %s", message, header)
	}
	got, err := json.Marshal(amqp.Decode(message))
	harness.Must(t, err)
	sameJSON(t, string(got), `{
		"body": "body", "message_id": "m-1", "correlation_id": "c-1", "user_id": "guest", "reply_to": "/queues/my%20answers",
		"content_type": "text/plain", "content_encoding": "identity", "creation_time_ms": 1700000000000, "group_id": "shop",
		"annotations": {"x-exchange": "events", "x-routing-key": "number.new", "x-basic-type": "order", "x-list": [1, "two"], "x-table": {"key": "value"}},
		"application_properties": {"text": "é", "int": -7, "long": 1099511627776, "flag": true, "none": null, "bytes": "raw", "time": 1700000001000}}`)
}

// The library gets every property that a stream client has published.
func propertiesOut(t *testing.T, p program) {
	n := startWithAMQP(t)
	conn := rig.Dial(t, n)
	defer conn.Close()
	harness.Must(t, conn.Create(t.Context(), stream, map[string]string{"max-age": "7D"}))
	message := []byte("\x00\x53\x70\xc0\x06\x03\x41\x50\x05\x52\xfa") // a header: durable, priority 5, ttl 250
	message = amqp.AppendSection(message, amqp.SectionAnnotations, amqp.Map{
		amqp.Symbol("x-basic-type"), "order", amqp.Symbol("x-list"), amqp.List{int64(1), "two"}, amqp.Symbol("x-table"), amqp.Map{"key", "value"},
	})
	message = amqp.AppendSection(message, amqp.SectionProperties, (&amqp.Properties{
		MessageID: "m-1", CorrelationID: "c-1", UserID: []byte("ada"), ReplyTo: "/queues/my%20answers", ContentType: amqp.Symbol("text/plain"),
		ContentEncoding: amqp.Symbol("identity"), CreationTime: amqp.Timestamp(1700000000999), GroupID: "shop",
	}).List())
	message = amqp.AppendSection(message, amqp.SectionApplicationProperties, amqp.Map{
		"text", "é", "long", int64(-1 << 40), "flag", true, "none", nil, "symbol", amqp.Symbol("s"), "time", amqp.Timestamp(1700000001000),
	})
	n.Publish(t, stream, amqp.AppendData(message, []byte("body")))
	sameJSON(t, p.play(t, "consume-properties", n.AMQP).next(), `{
		"body": "body", "exchange": "", "routing_key": "numbers", "delivery_mode": 2, "priority": 5, "expiration": "250", "type": "order",
		"message_id": "m-1", "correlation_id": "c-1", "user_id": "ada", "reply_to": "my answers", "content_type": "text/plain",
		"content_encoding": "identity", "timestamp": 1700000000, "app_id": "shop",
		"headers": {"x-stream-offset": 0, "x-list": [1, "two"], "x-table": {"key": "value"},
			"text": "é", "long": -1099511627776, "flag": true, "none": null, "symbol": "s", "time": 1700000001}}`)
}
