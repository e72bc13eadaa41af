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
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
)

func TestKafka_withTheOtherPorts(t *testing.T) {
	n := harness.Start(t, withAMQP, harness.WithKafka)
	ctx, cancel := context.WithTimeout(t.Context(), hangs)
	defer cancel()
	t.Run("records reach them", func(t *testing.T) { kafkaToOthers(ctx, t, n) })
	t.Run("their messages become records", func(t *testing.T) { kafkaFromOthers(ctx, t, n) })
	t.Run("one name resumes on each", func(t *testing.T) { kafkaResumes(ctx, t, n) })
}

func openKafka(t *testing.T, n *harness.Node, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(n.Kafka))...)
	harness.Must(t, err)
	t.Cleanup(c.Close)
	return c
}

func openWithKeys(ctx context.Context, t *testing.T, n *harness.Node) *client.Client {
	t.Helper()
	c, err := client.Open(ctx, client.Config{Addr: n.Stream}, client.Options{StoreKeys: true})
	harness.Must(t, err)
	t.Cleanup(func() { harness.Must(t, c.Close()) })
	return c
}

func wantCrossed(t *testing.T, want string, fields ...any) {
	t.Helper()
	if got := strings.TrimSpace(fmt.Sprintln(fields...)); got != want {
		t.Errorf("V2: got %q, want %q", got, want)
	}
}

func kafkaToOthers(ctx context.Context, t *testing.T, n *harness.Node) {
	env := environment(t, n)
	declare(t, env, "out")
	first := kgo.KeyStringRecord("käse", "a")
	first.Headers = []kgo.RecordHeader{{Key: "h", Value: []byte("v")}}
	first.Timestamp = time.Unix(1234, 0)
	long := strings.Repeat("k", 256)
	harness.Must(t, openKafka(t, n, kgo.DefaultProduceTopic("out")).ProduceSync(ctx, first, kgo.KeyStringRecord(long, "b"), &kgo.Record{}).FirstErr())

	deliveries := openAMQP(t, n).consume("out", "amqp")
	d := await(t, deliveries, "a delivery")
	wantCrossed(t, "käse a v 1234", d.RoutingKey, string(d.Body), d.Headers["h"], d.Timestamp.Unix())
	for _, want := range []string{"out b", "out"} { // the stream's name stands for a key that is too long or missing
		d := await(t, deliveries, "a delivery")
		wantCrossed(t, want, d.RoutingKey, string(d.Body))
	}

	messages := make(chan *amqp.Message, 3)
	_, err := env.NewConsumer("out", func(_ stream.ConsumerContext, m *amqp.Message) { messages <- m },
		stream.NewConsumerOptions().SetOffset(stream.OffsetSpecification{}.First()))
	harness.Must(t, err)
	m := await(t, messages, "a message")
	wantCrossed(t, "käse a v 1234", m.Annotations["x-routing-key"], string(m.GetData()), m.ApplicationProperties["h"], m.Properties.CreationTime.Unix())

	due := []string{"käse true a", long + " true b", "false"}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	err = openWithKeys(ctx, t, n).Consume(ctx, "out", "go", func(_ context.Context, m client.Message) error {
		key, ok := m.StoredKey()
		wantCrossed(t, due[0], key, ok, string(m.Body))
		if due = due[1:]; len(due) == 0 {
			stop()
		}
		return nil
	})
	if len(due) > 0 {
		t.Errorf("V1: the Go client lacks %q: %v", due, err)
	}
}

func kafkaFromOthers(ctx context.Context, t *testing.T, n *harness.Node) {
	c := openAMQP(t, n)
	c.declare("in")
	harness.Must(t, c.QueueBind("in", "#", "amq.topic", false, nil))
	c.publish("amq.topic", "amqp.key", amqp091.Publishing{Body: []byte("a"), Timestamp: time.Unix(1234, 0), Headers: amqp091.Table{"n": int32(-7), "x-trace": "t"}})
	c.publish("amq.topic", "", amqp091.Publishing{Body: []byte("b")})
	c.publish("", "in", amqp091.Publishing{Body: []byte("c")})
	harness.Must(t, openWithKeys(ctx, t, n).Publish(ctx, "in", client.Message{Body: []byte("d"), RoutingKey: "go.key", Properties: map[string]any{"n": 1.5}}))
	m := amqp.NewMessage([]byte("e"))
	m.Annotations = amqp.Annotations{"x-routing-key": "stream.key"}
	harness.Must(t, publish(t, environment(t, n), "in", nil).producer.Send(m))

	want := []string{"amqp.key true a [n=-7 x-trace=t]", "false b []", "false c []", "go.key true d [n=1.5]", "stream.key true e []"}
	var records []*kgo.Record
	for consumer := openKafka(t, n, kgo.ConsumeTopics("in")); len(records) < len(want); {
		fetches := consumer.PollFetches(ctx)
		harness.Must(t, fetches.Err())
		records = append(records, fetches.Records()...)
	}
	for i, r := range records {
		var headers []string
		for _, h := range r.Headers {
			if h.Key != "x-exchange" {
				headers = append(headers, h.Key+"="+string(h.Value))
			}
		}
		slices.Sort(headers)
		wantCrossed(t, want[i], string(r.Key), r.Key != nil, string(r.Value), headers)
	}
	wantCrossed(t, "1234", records[0].Timestamp.Unix())
}

// kafkaResumes lets each port take over from each other one, and process one message.
func kafkaResumes(ctx context.Context, t *testing.T, n *harness.Node) {
	const topic, name = "shared", "billing"
	env := environment(t, n)
	declare(t, env, topic)
	c := openKafka(t, n, kgo.DefaultProduceTopic(topic))
	byKafka := func() string {
		ask := kmsg.OffsetFetchRequest{Group: name, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{0}}}}
		stored, err := ask.RequestWith(ctx, c)
		harness.Must(t, err)
		from := kgo.NewOffset().At(max(stored.Topics[0].Partitions[0].Offset, 0))
		fetches := openKafka(t, n, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: from}})).PollRecords(ctx, 1)
		harness.Must(t, fetches.Err())
		r := fetches.Records()[0]
		next := kmsg.OffsetCommitRequestTopic{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: r.Offset + 1}}}
		done, err := (&kmsg.OffsetCommitRequest{Group: name, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{next}}).RequestWith(ctx, c)
		harness.Must(t, err)
		harness.Must(t, kerr.ErrorForCode(done.Topics[0].Partitions[0].ErrorCode))
		return string(r.Value)
	}
	byAMQP := func() string {
		c := openAMQP(t, n)
		d := await(t, c.consume(topic, name), "a delivery")
		harness.Must(t, d.Ack(false))
		harness.Must(t, c.conn.Close())
		return string(d.Body)
	}
	byStream := func() (got string) {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		err := openWithKeys(ctx, t, n).Consume(ctx, topic, name, func(_ context.Context, m client.Message) error {
			got += string(m.Body)
			stop()
			return nil
		})
		if got == "" {
			t.Error(err)
		}
		return got
	}
	for i, process := range []func() string{byKafka, byAMQP, byStream, byKafka, byStream, byAMQP, byKafka} {
		harness.Must(t, c.ProduceSync(ctx, kgo.SliceRecord(body(i))).FirstErr())
		if got := process(); got != string(body(i)) {
			t.Fatalf("V13: turn %d got %q", i, got)
		}
	}
}
