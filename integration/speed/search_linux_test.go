package speed

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
)

var searchMB = flag.Int("search-mb", 0, "let TestSearch compare a topic of this size with one of a tenth of it")

const (
	searchedBytes = 4 << 10 // of a record
	// A record's timestamp lies up to searchedJitter milliseconds before its offset.
	searchedJitter = 500
	searchedEpoch  = 1_600_000_000_000
)

// TestSearch prints how the time of Kafka's search by time grows with a topic. A miss does not fail the test.
func TestSearch(t *testing.T) {
	if *searchMB == 0 {
		t.Skip("make bench OF=search runs this test")
	}
	n := harness.Start(t, harness.WithKafka)
	c, err := kgo.NewClient(kgo.SeedBrokers(n.Kafka), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RequestRetries(0))
	harness.Must(t, err)
	defer c.Close()
	small := fillTopic(t, n, c, "small", *searchMB/10)
	large := fillTopic(t, n, c, "large", *searchMB)
	inLarge, inSmall, ratios := inTurn(5, large.medianMillis, small.medianMillis)
	printRatio(t, fmt.Sprintf("a search by time in %d MB, to one in %d MB", *searchMB, *searchMB/10), ratios, "≤", 2,
		fmt.Sprintf("%.2f and %.2f ms", Median(inLarge), Median(inSmall)))
}

type searchedTopic struct {
	t      *testing.T
	client *kgo.Client
	name   string
	times  []int64 // by offset
}

// fillTopic does not pack, so that the index and each search must read every record of their spans.
func fillTopic(t *testing.T, n *harness.Node, c *kgo.Client, name string, mb int) *searchedTopic {
	n.Run(t, "stream", "create", name, "--compression-type", "uncompressed").Want(0, "")
	s := &searchedTopic{t: t, client: c, name: name}
	value := make([]byte, searchedBytes)
	for offset := range int64(mb * 1e6 / searchedBytes) {
		millis := searchedEpoch + offset - rand.Int64N(searchedJitter)
		s.times = append(s.times, millis)
		c.Produce(context.Background(), &kgo.Record{Topic: name, Value: value, Timestamp: time.UnixMilli(millis)}, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Error(err)
			}
		})
	}
	harness.Must(t, c.Flush(t.Context()))
	began := time.Now()
	attempts := 1
	for ; s.search(searchedEpoch+int64(len(s.times))) != nil; attempts++ {
		if attempts == 100 {
			t.Fatal("the topic is never indexed")
		}
	}
	t.Logf("FIGURE the first search of %d MB completes the index in %.1f s and %d attempts", mb, time.Since(began).Seconds(), attempts)
	return s
}

// search fails the test at a wrong answer, and returns an error code.
func (s *searchedTopic) search(millis int64) error {
	partitions := []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: millis}}
	q := &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: s.name, Partitions: partitions}}}
	a, err := q.RequestWith(s.t.Context(), s.client.SeedBrokers()[0])
	harness.Must(s.t, err)
	got := a.Topics[0].Partitions[0]
	want := max(millis-searchedEpoch, 0)
	for want < int64(len(s.times)) && s.times[want] < millis {
		want++
	}
	if want == int64(len(s.times)) {
		want = -1
	}
	if got.ErrorCode == 0 && got.Offset != want {
		s.t.Fatalf("K21: a search of %s for %d finds offset %d, not %d", s.name, millis, got.Offset, want)
	}
	return kerr.ErrorForCode(got.ErrorCode)
}

// medianMillis searches random times. Where the topic exceeds the page cache, that includes the disk's reads.
func (s *searchedTopic) medianMillis() float64 {
	var millis []float64
	for range 100 {
		began := time.Now()
		harness.Must(s.t, s.search(searchedEpoch+rand.Int64N(int64(len(s.times)))))
		millis = append(millis, time.Since(began).Seconds()*1000)
	}
	return Median(millis)
}
