package goclient

import (
	"testing"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// With its default frame size, the client reads the chunks that the heaviest packed batches become.
func TestHeaviestBatches(t *testing.T) {
	harness.LongCase(t)
	for _, shape := range rig.HeavyShapes {
		t.Run(shape.Name, func(t *testing.T) {
			n := harness.Start(t, harness.WithKafka)
			inside, end := shape.Write(t, n, "heavy")
			read := func(start stream.OffsetSpecification, from int) {
				deliveries := make(chan delivery, end)
				consume(t, environment(t, n), "heavy", start, func(d delivery) { deliveries <- d })
				for offset := from; offset < end; offset++ {
					if got, want := await(t, deliveries, "a message"), (delivery{int64(offset), shape.Body(offset)}); got != want {
						t.Fatalf("V2: got %+v, want %+v", got, want)
					}
				}
			}
			read(stream.OffsetSpecification{}.First(), 0)
			read(stream.OffsetSpecification{}.Offset(int64(inside)), inside)
		})
	}
}
