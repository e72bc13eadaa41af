package goclient

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/ha"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

func groupOptions(env *stream.Environment, group string) *stream.SuperStreamConsumerOptions {
	resume := func(partition string, active bool) stream.OffsetSpecification {
		stored, err := env.QueryOffset(group, partition)
		if err != nil {
			return stream.OffsetSpecification{}.First() // may repeat messages, but skips none
		}
		return stream.OffsetSpecification{}.Offset(stored + 1)
	}
	return stream.NewSuperStreamConsumerOptions().SetConsumerName(group).SetManualCommit().
		SetSingleActiveConsumer(stream.NewSingleActiveConsumer(resume))
}

func thenStore(handle func(*amqp.Message)) stream.MessagesHandler {
	return func(c stream.ConsumerContext, m *amqp.Message) {
		offset := c.Consumer.GetOffset()
		handle(m)
		_ = c.Consumer.StoreCustomOffset(offset) // after a failure, the message comes again
	}
}

func TestGuides_groupPatternIsTested(t *testing.T) {
	_, rest, found := strings.Cut(string(must(os.ReadFile("../../docs/reference/compatibility.md"))), "func groupOptions")
	code, _, _ := strings.Cut(rest, "```")
	if !found || !strings.Contains(string(must(os.ReadFile("rebalance_test.go"))), code) {
		t.Error("docs/reference/compatibility.md and this file have different code")
	}
}

// With the guide's pattern, a group misses no message at a rebalance. Auto commit shows that the test would notice.
func TestRebalance(t *testing.T) {
	harness.LongCase(t)
	for _, batch := range []int{1, 500} {
		for _, autoCommit := range []bool{false, true} {
			t.Run(fmt.Sprintf("batch=%d,auto=%v", batch, autoCommit), func(t *testing.T) {
				missed := missedAtRebalance(t, batch, autoCommit)
				t.Logf("FIGURE %s: %d messages missed", t.Name(), missed)
				if !autoCommit && missed > 0 {
					t.Error("the pattern misses messages")
				}
				if autoCommit && batch > 1 && missed == 0 {
					t.Error("auto commit misses nothing, so the test or the guide is out of date")
				}
			})
		}
	}
}

// missedAtRebalance adds a second member while the first works through a partition's backlog.
func missedAtRebalance(t *testing.T, batch int, autoCommit bool) (missed int) {
	const messages, joinAt, partition = 20_000, 1000, "all-1"
	n := harness.Start(t)
	harness.Must(t, environment(t, n).DeclareSuperStream("all", stream.NewPartitionsOptions(2)))
	if batch == 1 {
		rig.PublishSingly(t, rig.Dial(t, n), partition, messages)
	} else {
		for part := range slices.Chunk(harness.Messages(messages, rig.ShardedMessage), batch) {
			n.Publish(t, partition, part...)
		}
	}
	handled := make([]atomic.Bool, messages)
	join := func(work time.Duration) {
		env := environment(t, n)
		handle := func(m *amqp.Message) {
			time.Sleep(work)
			handled[must(strconv.Atoi(string(m.GetData())))].Store(true)
		}
		handler, options := thenStore(handle), groupOptions(env, "app")
		if autoCommit {
			handler = func(_ stream.ConsumerContext, m *amqp.Message) { handle(m) }
			options.SetAutoCommit(stream.NewAutoCommitStrategy().SetCountBeforeStorage(100))
		}
		consumer := must(ha.NewReliableSuperStreamConsumer(env, "all", handler, options))
		t.Cleanup(func() { _ = consumer.Close() })
	}
	join(time.Millisecond)
	rig.Within(t, "the first member works", time.Minute, handled[joinAt].Load)
	join(0)
	rig.Within(t, "the last message", time.Minute, handled[messages-1].Load)
	for i := range handled {
		if !handled[i].Load() {
			missed++
		}
	}
	return missed
}
