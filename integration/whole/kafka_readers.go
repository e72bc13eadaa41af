package whole

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// kafkaReader assigns the first partitions to itself. It commits without being a member, and resumes only from its commits.
type kafkaReader struct {
	app       *kafkaApp
	group     string
	committed [firstPartitions]bool         // a commit has been acknowledged
	reached   [firstPartitions]atomic.Int64 // it has read all offsets below this one
}

func (k *kafkaApp) startReader(group string, lifetime time.Duration) {
	r := &kafkaReader{app: k, group: group}
	k.readers = append(k.readers, r)
	go func() {
		for ; ; time.Sleep(pollEvery) {
			r.run(lifetime)
		}
	}()
}

func (r *kafkaReader) run(lifetime time.Duration) {
	k := r.app
	ctx, cancel := context.WithTimeout(context.Background(), lifetime)
	defer cancel()
	c := k.open(kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{}))
	defer c.Close()
	next, resumed := r.resume(ctx, c)
	for resumed && ctx.Err() == nil {
		c.PollFetches(ctx).EachPartition(func(p kgo.FetchTopicPartition) {
			if errors.Is(p.Err, kerr.OffsetOutOfRange) {
				k.fail("K4: %s is told that %v is out of range", r.group, next[p.Partition])
			}
			if len(p.Records) == 0 {
				return
			}
			for _, record := range p.Records {
				r.read(record, next[p.Partition])
				next[p.Partition].offset++
			}
			if commitOffset(ctx, c, r.group, next[p.Partition]) {
				r.committed[p.Partition] = true
			}
		})
		time.Sleep(100 * time.Millisecond) // a commit for each batch of a burst would only cost CPU time
	}
}

// resume assigns the partitions at the group's offsets, and returns those.
func (r *kafkaReader) resume(ctx context.Context, c *kgo.Client) (starts []partitionOffset, ok bool) {
	offsets := map[int32]kgo.Offset{}
	for partition := range int32(firstPartitions) {
		offset, answered := fetchOffset(ctx, c, r.group, kafkaPartition(partition))
		at := kafkaPartition(partition).at(max(offset, 0))
		switch {
		case !answered:
			return nil, false
		case offset < 0 && r.committed[partition]:
			r.app.fail("K4: %s has no offset in partition %d, although it has committed", r.group, partition)
		case offset > r.reached[partition].Load():
			r.app.fail("K4: %s is to resume at %v, which it has not reached", r.group, at)
		case offset > 0:
			r.app.events.add("kafka resumes", 1)
		}
		starts = append(starts, at)
		offsets[partition] = kgo.NewOffset().At(at.offset)
	}
	c.AddConsumePartitions(map[string]map[int32]kgo.Offset{kafkaTopic: offsets})
	return starts, true
}

func (r *kafkaReader) read(record *kgo.Record, at partitionOffset) {
	number := numberIn(record.Value)
	if key := numberIn(record.Key); record.Offset != at.offset || key != number {
		r.app.fail("K2: %s expects %v, and gets record %d with the key %d at offset %d", r.group, at, number, key, record.Offset)
	}
	r.app.report(r.app.ledger.see(number, at))
	reached := &r.reached[at.partition.number]
	reached.Store(max(reached.Load(), at.offset+1))
}

// backlog returns "" if the reader has read the logs to their ends.
func (r *kafkaReader) backlog(logs kafkaLogs) string {
	for partition := range int32(firstPartitions) {
		log := logs[kafkaPartition(partition)]
		if reached := r.reached[partition].Load(); reached != int64(len(log.entries)) {
			return fmt.Sprintf("%s has read %d of the %d records of %s", r.group, reached, len(log.entries), log.stream)
		}
	}
	return ""
}
