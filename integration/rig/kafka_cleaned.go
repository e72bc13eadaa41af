package rig

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
)

// WriteCleanedTopic creates a compact topic of one partition, fills it, and waits until the node has cleaned it. It returns
// the offsets that are left. Each record's value is its offset, and no tombstone is left.
//
// Batches lose their first, their last or all their records. The rest takes several fetches, so a client must also go on
// from the end of such a batch. Gzip is the one codec that all libraries have.
func WriteCleanedTopic(t *testing.T, n *harness.Node, topic string, open func(...kgo.Opt) *kgo.Client) (survivors []int) {
	t.Helper()
	const batches, keys = 400, 6000
	producers := []*kgo.Client{open(kgo.ProducerBatchCompression(kgo.NoCompression())), open(kgo.ProducerBatchCompression(kgo.GzipCompression()))}
	harness.Must(t, CreateTopic(t, producers[0], topic, "cleanup.policy=compact", "segment.ms=1000", "min.cleanable.dirty.ratio=0", "delete.retention.ms=0"))
	random := rand.New(rand.NewPCG(1, 2))
	last := map[int]int{}
	var keyOf []int
	for batch := range batches {
		records := make([]*kgo.Record, 1+random.IntN(1<<random.IntN(10)))
		for i := range records {
			key := random.IntN(keys)
			records[i] = &kgo.Record{Topic: topic, Key: fmt.Appendf(nil, "%0500d", key)}
			delete(last, key)
			if batch == batches-1 || random.IntN(10) > 0 {
				records[i].Value = strconv.AppendInt(nil, int64(len(keyOf)), 10)
				last[key] = len(keyOf)
			}
			keyOf = append(keyOf, key)
		}
		harness.Must(t, producers[batch%2].ProduceSync(t.Context(), records...).FirstErr())
	}
	for offset, key := range keyOf {
		if at, ok := last[key]; ok && at == offset {
			survivors = append(survivors, offset)
		}
	}
	Within(t, topic+" is cleaned", time.Minute, func() bool {
		return GetJSON[admin.Stream](t, n, "/api/v1/streams/%2F/"+topic+"-0").Messages == uint64(len(survivors))
	})
	return survivors
}
