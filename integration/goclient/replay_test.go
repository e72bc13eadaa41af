package goclient

import (
	"strconv"
	"testing"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire/sqlfilter"
)

// The client replays single messages over 2 ms, with and without coalescing. It gets exactly the matches of an
// expression, also from a start inside a large chunk.
func TestReplay(t *testing.T) {
	harness.LongCase(t)
	n := rig.StartDistantNode(t, "numbers")
	subscribe := func(t *testing.T, from int, filter *stream.ConsumerFilter) (receive func(first, end int)) {
		got := make(chan delivery, rig.ReplayMessages)
		_, err := environment(t, &harness.Node{Stream: n.Addr}).NewConsumer("numbers", func(c stream.ConsumerContext, m *amqp.Message) {
			got <- delivery{c.Consumer.GetOffset(), string(m.GetData())}
		}, stream.NewConsumerOptions().SetOffset(stream.OffsetSpecification{}.Offset(int64(from))).SetFilter(filter))
		harness.Must(t, err)
		return func(first, end int) {
			for number := first; number < end; number++ {
				if filter != nil && !rig.InShards(number) {
					continue
				}
				if d := await(t, got, "a message"); d != (delivery{int64(number), strconv.Itoa(number)}) {
					t.Fatalf("got %+v, want message %d", d, number)
				}
			}
		}
	}
	n.CompareReplays(t, func(t *testing.T) func(first, end int) { return subscribe(t, 0, nil) })
	exact := stream.NewConsumerFilter([]string{sqlfilter.Prefix + rig.ShardExpression}, false, func(*amqp.Message) bool { return true })
	for _, from := range []int{0, rig.ReplayMessages - 158} {
		subscribe(t, from, exact)(from, rig.ReplayMessages)
	}
}
