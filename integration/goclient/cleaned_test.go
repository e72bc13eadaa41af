package goclient

import (
	"strconv"
	"testing"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// The client reads a cleaned topic from its start, and from an offset that may be removed.
func TestCleanedTopic(t *testing.T) {
	harness.LongCase(t)
	n := harness.Start(t, harness.WithKafka, "--retention-interval=200ms")
	survivors := rig.WriteCleanedTopic(t, n, "table", func(options ...kgo.Opt) *kgo.Client { return rig.KafkaClient(t, n, options...) })
	read := func(start stream.OffsetSpecification, offsets []int) {
		deliveries := make(chan delivery, len(offsets))
		consume(t, environment(t, n), "table-0", start, func(d delivery) { deliveries <- d })
		for _, offset := range offsets {
			if got, want := await(t, deliveries, "a message"), (delivery{int64(offset), strconv.Itoa(offset)}); got != want {
				t.Fatalf("T3: got %+v, want %+v", got, want)
			}
		}
	}
	read(stream.OffsetSpecification{}.First(), survivors)
	read(stream.OffsetSpecification{}.Offset(int64(survivors[9]+1)), survivors[10:])
}
