package whole

import (
	"context"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
)

// tryFilterValues checks that a stream consumer gets the records that a Kafka producer has tagged with its filter value (K2).
func (w *world) tryFilterValues() {
	const topic = "tagged"
	w.pass(func() { w.kafka.declare(&flow{name: topic, declared: make(chan struct{})}, 0, false) })
	w.sleep(spreadTime)
	t := w.newTrial("filtered")
	defer t.close()
	t.rule = "K2"
	config := w.checkerConfig()
	w.conduct(func() {
		ctx, cancel := context.WithTimeout(context.Background(), consumeTimeout)
		defer cancel()
		var record *kgo.Record
		for _, region := range []string{"us", "eu"} {
			record = &kgo.Record{Topic: topic, Headers: []kgo.RecordHeader{{Key: "x-stream-filter-value", Value: []byte(region)}}}
			t.expect("a record with a filter value", t.admin.client.ProduceSync(ctx, record).FirstErr(), nil)
		}
		t.expect("a consumer with that filter value", awaitFiltered(ctx, config, topic, "eu", uint64(record.Offset)), nil)
	})
	w.demand("M5", func() string {
		return unless(w.administer(http.MethodDelete, "streams", topic, ""), topic+" can't be deleted")
	})
}

// awaitFiltered returns once a subscription with a filter value has got an offset.
func awaitFiltered(ctx context.Context, config client.Config, stream, value string, offset uint64) error {
	c, err := client.DialLeader(ctx, config, stream)
	if err != nil {
		return err
	}
	defer c.Abort()
	subscription := client.ConsumerConfig{Stream: stream, Offset: client.First(), Properties: map[string]string{"filter.0": value}}
	return receive(ctx, c, subscription, func(d *client.Delivery) bool {
		return !slices.ContainsFunc(entriesOf(d), func(e entry) bool { return e.offset == offset })
	})
}
