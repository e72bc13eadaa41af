//go:build cases

package kafka

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/integration/tables"
)

// Kafka and Millrace get the same random updates. Whatever their cleaners have done, both have the same table. Once those
// are done, both have the same records, with the same offsets, times and headers.
func TestDifferential_cleanedTopics(t *testing.T) {
	if os.Getenv("KAFKA_CLEANED") == "" {
		t.Skip("it needs Java, Maven and KAFKA_CLEANED=1")
	}
	kafka := startKafka(t, harness.Kafka4, comparedKafka+"log.cleaner.backoff.ms=200\nlog.cleaner.dedupe.buffer.size=8388608\n")
	ours := harness.StartCluster(t, 1, harness.WithKafka, "--retention-interval=200ms").Nodes[0].Kafka
	together(t, 20, func(t *testing.T, seed int) {
		theirs := cleanOn(t, kafka, seed)
		if diff := cmp.Diff(theirs, cleanOn(t, ours, seed)); diff != "" {
			t.Errorf("T1: -Kafka +Millrace:\n%s", diff)
		}
		t.Logf("FIGURE seed %d: both keep %d records", seed, len(theirs))
	})
}

// cleanOn returns the records that a broker keeps of a seed's updates.
func cleanOn(t *testing.T, addr string, seed int) (kept []string) {
	random := rand.New(rand.NewPCG(uint64(seed), 0))
	topic := fmt.Sprint("table", seed)
	login := kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism())
	codec := []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}[seed%5]
	producer := franz(t, addr, login, kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(codec))
	harness.Must(t, rig.CreateTopic(t, producer, topic, append([]string{"delete.retention.ms=0"}, tables.Eager...)...))
	var written tables.Written
	write := func(records ...*kgo.Record) {
		harness.Must(t, producer.ProduceSync(bounded(t), records...).FirstErr())
		for _, r := range records {
			written = append(written, tables.Message{Offset: uint64(r.Offset), Key: r.Key, Value: r.Value})
		}
	}
	keys := 1 + random.IntN(500)
	for range 60 {
		records := make([]*kgo.Record, 1+random.IntN(1<<random.IntN(7)))
		for i := range records {
			key := fmt.Sprint(random.IntN(keys))
			records[i] = keyed(strings.TrimPrefix(key, "0"), strings.Repeat(fmt.Sprint(len(written)), random.IntN(30))) // some are empty
			records[i].Timestamp = time.UnixMilli(1_700_000_000_000 + random.Int64N(1000))
			records[i].Headers = []kgo.RecordHeader{{Key: "n", Value: []byte(key)}}[:random.IntN(2)]
			if random.IntN(6) == 0 {
				records[i].Value = nil
			}
		}
		write(records...)
	}
	end := len(written)
	want := len(tables.Of(written))
	rig.Retry(t, 4*hangs, func() error {
		time.Sleep(time.Second)
		write(keyed("a further record lets Kafka end its segment", "1"))
		consumer := franz(t, addr, login, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}))
		defer consumer.Close()
		var got []tables.Message
		kept = nil
		for len(got) == 0 || int(got[len(got)-1].Offset) < len(written)-1 {
			fetches := consumer.PollFetches(bounded(t))
			harness.Must(t, fetches.Err())
			for r := range fetches.RecordsAll() {
				got = append(got, tables.Message{Offset: uint64(r.Offset), Key: r.Key, Value: r.Value})
				if int(r.Offset) < end {
					kept = append(kept, fmt.Sprintf("%d %q=%q at %d with %q", r.Offset, r.Key, r.Value, r.Timestamp.UnixMilli(), r.Headers))
				}
			}
		}
		harness.Must(t, written.Check(got, 0, uint64(len(written))))
		if len(kept) > want {
			return fmt.Errorf("%s has %d records for %d keys", addr, len(kept), want)
		}
		return nil
	})
	return kept
}
