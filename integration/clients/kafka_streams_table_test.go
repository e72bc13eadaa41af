package clients

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/integration/harness"
)

const tableKeys = 1_000_000

// A tableRun sends waves of records to an application that keeps, for each key, a bit for each wave that had it.
type tableRun struct {
	*platform
	waves     int
	want, got []uint8 // by key
}

// Streams keeps a table of a million keys while each node is killed. It then loses its local state, and rebuilds the table
// from the cleaned changelog. The last wave shows what it has for each key.
func TestKafkaStreams_table(t *testing.T) {
	application := installStreams(t)
	application.command = append([]string{"env", "TOPOLOGY=waves"}, application.command...)
	r := &tableRun{platform: platformOnMillrace(t, streamsUser), want: make([]uint8, tableKeys), got: make([]uint8, tableKeys)}
	r.createTopic(countedTopic, streamsPartitions)
	r.createTopic(totalsTopic, streamsPartitions)
	group := newCountingGroup(t, application, streamsID, r.addrs)
	start := func() *countingInstance {
		return group.startInstanceWith("commit.interval.ms=1000 session.timeout.ms=20000 topic.segment.ms=5000 topic.min.cleanable.dirty.ratio=0.1 state.dir=" + t.TempDir())
	}
	first := start()
	totals := r.dial(kgo.ConsumeTopics(totalsTopic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	r.wave(totals, 1, "the start")
	r.killEachNode(func(after string) { r.wave(totals, 5, after) })
	r.awaitCleaned(tableKeys / 4)
	first.kill()
	start()
	r.wave(totals, 1, "the loss of all local state")
}

// wave sends every so manyth key, and waits until the application has put out each key's bits.
func (r *tableRun) wave(totals *kgo.Client, stride int, after string) {
	t := r.t
	began := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), 3*countedWithin)
	defer cancel()
	bit := uint8(1) << r.waves
	r.waves++
	producer := r.dial(kgo.DefaultProduceTopic(countedTopic))
	defer producer.Close()
	missing := 0
	for key := r.waves % stride; key < tableKeys; key += stride {
		r.want[key] |= bit
		missing++
		producer.Produce(ctx, kgo.KeyStringRecord(strconv.Itoa(key), fmt.Sprint(bit)), func(_ *kgo.Record, err error) {
			if err != nil {
				t.Error(err)
			}
		})
	}
	harness.Must(t, producer.Flush(ctx))
	for missing > 0 {
		for record := range totals.PollFetches(ctx).RecordsAll() {
			key, _ := strconv.Atoi(string(record.Key))
			bits, _ := strconv.Atoi(string(record.Value))
			if uint8(bits)&bit == 0 || r.got[key] == r.want[key] {
				continue // a repeat
			}
			if r.got[key] = uint8(bits); r.got[key] != r.want[key] {
				t.Fatalf("T3: after %s, the key %d has the waves %05b, want %05b", after, key, bits, r.want[key])
			}
			missing--
		}
		if ctx.Err() != nil {
			t.Fatalf("after %s, %d keys lack their result", after, missing)
		}
	}
	t.Logf("FIGURE %s: %d keys were right %.0f s after %s", t.Name(), tableKeys/stride, time.Since(began).Seconds(), after)
}
