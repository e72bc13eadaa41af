package goclient

import (
	"context"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
)

// Our Client and the official one read each other's messages, and pick the same partitions.
func TestClient_agreesWithTheOfficialOne(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	n := harness.Start(t)
	env := environment(t, n)
	ctx, cancel := context.WithTimeout(t.Context(), hangs)
	defer cancel()
	c, err := client.Connect(ctx, "rabbitmq-stream://"+n.Stream)
	must(err)
	defer c.Close()
	must(c.DeclareSuperStream(ctx, "all", 3, nil))

	const keys = 50
	at := time.UnixMilli(1764496800123)
	properties := map[string]any{"text": "ü", "big": int64(1) << 60, "float": 0.5, "bool": true, "bytes": []byte{1}}
	for i := range keys {
		key := fmt.Sprint("key-ü", i*i*i)
		must(c.Publish(ctx, "all", client.Message{RoutingKey: key, ID: key, Body: []byte(key), ContentType: "text/plain", Created: at, Properties: properties}))
	}
	partitions, err := env.QueryPartitions("all")
	must(err)
	hash := stream.NewHashRoutingStrategy(func(m message.StreamMessage) string { return string(m.GetData()[0]) })
	checked := make(chan error, keys)
	for _, partition := range partitions {
		_, err := env.NewConsumer(partition, func(_ stream.ConsumerContext, m *amqp.Message) {
			want, err := hash.Route(amqp.NewMessage(m.GetData()), partitions)
			if p := m.Properties; err == nil && (want[0] != partition || p.MessageID != string(m.GetData()) || p.ContentType != "text/plain" ||
				!p.CreationTime.Equal(at) || !reflect.DeepEqual(m.ApplicationProperties, properties)) {
				err = fmt.Errorf("%q belongs in %s; it is in %s with %+v and %v", m.GetData(), want, partition, p, m.ApplicationProperties)
			}
			checked <- err
		}, stream.NewConsumerOptions().SetOffset(stream.OffsetSpecification{}.First()))
		must(err)
	}
	for range keys {
		select {
		case err := <-checked:
			must(err)
		case <-ctx.Done():
			t.Fatal("the official client misses messages")
		}
	}

	declare(t, env, "back")
	producer, err := env.NewProducer("back", nil)
	must(err)
	theirs := amqp.NewMessage([]byte("hello"))
	theirs.Properties = &amqp.MessageProperties{MessageID: uint64(7), CreationTime: at}
	theirs.ApplicationProperties = properties
	must(producer.BatchSend([]message.StreamMessage{theirs}))
	var got client.Message
	must(c.Consume(ctx, "back", "", func(_ context.Context, m client.Message) error {
		got = m
		cancel()
		return nil
	}))
	if string(got.Body) != "hello" || got.ID != "7" || !got.Created.Equal(at) || !reflect.DeepEqual(got.Properties, properties) {
		t.Errorf("got %+v", got)
	}
}
