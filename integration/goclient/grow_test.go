package goclient

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// joinAtNext starts a group member that asks for "next" wherever it finds no stored offset.
func joinAtNext(t *testing.T, n *harness.Node, read *sync.Map) *stream.SuperStreamConsumer {
	env := environment(t, n)
	resume := func(partition string, _ bool) stream.OffsetSpecification {
		if stored, err := env.QueryOffset("theirs", partition); err == nil {
			return stream.OffsetSpecification{}.Offset(stored + 1)
		}
		return stream.OffsetSpecification{}.Next()
	}
	options := stream.NewSuperStreamConsumerOptions().SetConsumerName("theirs").SetManualCommit().
		SetOffset(stream.OffsetSpecification{}.Next()).SetSingleActiveConsumer(stream.NewSingleActiveConsumer(resume))
	return must(env.NewSuperStreamConsumer("sales", thenStore(func(m *amqp.Message) { read.Store(string(m.GetData()), true) }), options))
}

// Under load, a super stream grows from three to five partitions. A running publisher, group and consume -f use them
// within 15 s, and miss nothing. Nor does a group of RabbitMQ's client at "next", once it restarts.
func TestGrow_underLoad(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	n := c.Nodes[0]
	var ours, theirs, used sync.Map
	group := rig.NewGroup(t, c, 3)
	group.Handle = func(m client.Message) {
		ours.Store(string(m.Body), true)
		used.LoadOrStore(m.Stream, string(m.Body))
	}
	group.Join("a", "b")
	member := joinAtNext(t, n, &theirs)
	command := n.StartCommand(t, nil, "consume", "sales", "-f")
	publisher := must(client.Open(t.Context(), client.Config{Addrs: c.Addrs()}, client.Options{Log: slog.New(slog.DiscardHandler)}))
	defer publisher.Close()
	printed := func(body any) bool { return strings.Contains("\n"+command.Out(), fmt.Sprint("\n", body, "\n")) }
	for _, partition := range []string{"sales-0", "sales-1", "sales-2"} {
		rig.Eventually(t, "the consumers at next read "+partition, func() bool {
			harness.Must(t, publisher.Publish(t.Context(), partition, client.Message{Body: []byte(partition)}))
			_, read := theirs.Load(partition)
			return read && printed(partition)
		})
	}

	stop := publishNumbers(t, publisher)
	rig.Eventually(t, "the publisher knows three partitions", func() bool { return printed(0) })
	c.Nodes[1].Run(t, "stream", "grow", "sales", "--partitions", "5", "--yes").Want(0)
	took := rig.Retry(t, 15*time.Second, func() error {
		for _, partition := range []string{"sales-3", "sales-4"} {
			if body, ok := used.Load(partition); !ok || !printed(body) {
				return fmt.Errorf("%s is not in use; the group has read %v", partition, body)
			}
		}
		return nil
	})
	confirmed := stop()

	harness.Must(t, member.Close())
	defer joinAtNext(t, n, &theirs).Close()
	rig.Retry(t, 30*time.Second, func() error {
		var lines sync.Map
		for line := range strings.FieldsSeq(command.Out()) {
			lines.Store(line, true)
		}
		for who, read := range map[string]*sync.Map{"our group": &ours, "RabbitMQ's client": &theirs, "consume -f": &lines} {
			for i := range confirmed {
				if _, ok := read.Load(strconv.Itoa(i)); !ok {
					return fmt.Errorf("%s misses message %d of %d", who, i, confirmed)
				}
			}
		}
		return nil
	})
	t.Logf("FIGURE growth: the new partitions are in use after %v; 3 consumers have all %d messages", took.Round(100*time.Millisecond), confirmed)
}

// publishNumbers sends up to 1,000 messages a second. stop returns how many are confirmed.
func publishNumbers(t *testing.T, c *client.Client) (stop func() int) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	confirmed := 0
	running.Go(func() {
		for tick := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-tick {
			batch := make([]client.Message, 50)
			for i := range batch {
				number := strconv.Itoa(confirmed + i)
				batch[i] = client.Message{RoutingKey: number, Body: []byte(number)}
			}
			if err := c.Publish(t.Context(), "sales", batch...); err != nil {
				t.Error(err)
				return
			}
			confirmed += len(batch)
		}
	})
	t.Cleanup(running.Wait)
	return func() int {
		cancel()
		running.Wait()
		return confirmed
	}
}
