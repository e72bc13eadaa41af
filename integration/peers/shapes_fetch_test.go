package peers

import (
	"encoding/binary"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"
)

// A consumer's first Fetch has one of these session epochs.
const (
	withSession    = 0
	withoutSession = -1
)

// A rawConsumer reads the partitions of one leader as Java's consumer does. If it gets a fetch session, it then names
// only the partitions whose position has moved.
type rawConsumer struct {
	topic             *wideTopic
	conn              *kafkaConn
	partitions, moved []int32
	positions         []int64 // by partition
	session, epoch    int32
	allowsGaps        bool
}

// consumers returns some consumers of the whole topic, as one rawConsumer for each leader.
func (t *wideTopic) consumers(count int, epoch int32) (all []*rawConsumer) {
	for range count {
		for addr, led := range t.ledBy {
			all = append(all, &rawConsumer{topic: t, conn: t.dialKafka(addr), partitions: led, positions: make([]int64, t.partitions), epoch: epoch})
		}
	}
	return all
}

func (c *rawConsumer) request(wait time.Duration) *kmsg.FetchRequest {
	request := kmsg.NewPtrFetchRequest()
	request.Version = 12
	request.MaxWaitMillis = int32(wait.Milliseconds())
	request.MinBytes = 1
	request.MaxBytes = 50 << 20
	request.SessionID = c.session
	request.SessionEpoch = c.epoch
	if c.session == 0 {
		c.moved = c.partitions
	}
	if len(c.moved) > 0 {
		request.Topics = []kmsg.FetchRequestTopic{{Topic: c.topic.name, Partitions: make([]kmsg.FetchRequestTopicPartition, len(c.moved))}}
	}
	for i, p := range c.moved {
		asked := &request.Topics[0].Partitions[i]
		asked.Default()
		asked.Partition = p
		asked.FetchOffset = c.positions[p]
		asked.PartitionMaxBytes = 1 << 20
	}
	return request
}

// fetch returns the number of new records.
func (c *rawConsumer) fetch(wait time.Duration) (records uint64) {
	answer := exchange[*kmsg.FetchResponse](c.conn, c.request(wait))
	if answer.ErrorCode == kerr.FetchSessionIDNotFound.Code { // it has expired while another broker was warming up
		c.session, c.epoch = 0, withSession
		return c.fetch(wait)
	}
	checkCode(c.conn.t, answer.ErrorCode)
	c.moved = nil
	if c.session = answer.SessionID; c.session != 0 {
		c.epoch++
	}
	for _, topic := range answer.Topics {
		for _, p := range topic.Partitions {
			if p.ErrorCode != kerr.NotLeaderForPartition.Code { // a client retries that
				checkCode(c.conn.t, p.ErrorCode)
			}
			before := c.positions[p.Partition]
			records += c.advance(&c.positions[p.Partition], p.RecordBatches)
			if c.positions[p.Partition] > before {
				c.moved = append(c.moved, p.Partition)
			}
		}
	}
	return records
}

// advance steps over the whole batches, and checks that no record is skipped.
func (c *rawConsumer) advance(position *int64, batches []byte) (records uint64) {
	be := binary.BigEndian
	for len(batches) >= batchRecordsAt {
		length := batchLengthFrom + int(be.Uint32(batches[batchLengthAt:]))
		if length > len(batches) {
			break
		}
		base := int64(be.Uint64(batches))
		if base < *position || base > *position && !c.allowsGaps {
			c.conn.t.Fatalf("the batch after offset %d begins at %d", *position-1, base)
		}
		*position = base + int64(be.Uint32(batches[batchLastDeltaAt:])) + 1
		records += uint64(be.Uint32(batches[batchCountAt:]))
		batches = batches[length:]
	}
	return records
}

// tail counts the records that two consumers get while the producers run.
func (s producers) tail(epoch int32) func(*wideTopic) task {
	return func(t *wideTopic) task {
		var isProducing atomic.Bool
		produce := s.produce(t)
		tasks := []task{func(until time.Time, _ *atomic.Uint64) {
			defer isProducing.Store(false)
			produce(until, new(atomic.Uint64))
		}}
		for _, c := range t.consumers(2, epoch) {
			tasks = append(tasks, func(_ time.Time, done *atomic.Uint64) {
				for more := true; more; {
					more = isProducing.Load()
					records := c.fetch(50 * time.Millisecond)
					done.Add(records)
					more = more || records > 0
				}
			})
		}
		return func(until time.Time, done *atomic.Uint64) {
			isProducing.Store(true)
			together(tasks...)(until, done)
		}
	}
}

// passes returns a function that reads all partitions from their starts to their present ends.
func (c *rawConsumer) passes() (pass func() (records uint64)) {
	ends, err := c.topic.listOffsets(c.conn, c.partitions, atTheEnd)
	check(c.conn.t, err)
	return func() (records uint64) {
		clear(c.positions)
		c.moved = c.partitions
		for !slices.Equal(c.positions, ends) {
			records += c.fetch(500 * time.Millisecond)
		}
		return records
	}
}

// replayAgain has each consumer read the topic from the page cache, again and again.
func replayAgain(consumers []*rawConsumer) task {
	var tasks []task
	for _, c := range consumers {
		pass := c.passes()
		tasks = append(tasks, func(until time.Time, done *atomic.Uint64) {
			for time.Now().Before(until) {
				done.Add(pass())
			}
		})
	}
	return together(tasks...)
}

func (s producers) replay(bytes int) func(*wideTopic) task {
	return func(t *wideTopic) task {
		s.fill(t, bytes)
		return replayAgain(t.consumers(2, withSession))
	}
}

// replayFromDisk has one consumer read the topic once in each round.
func replayFromDisk(r *round) (play func()) {
	t := r.newWideTopic(48)
	fullBatches.fill(t, 200e6)
	pass := t.consumers(1, withSession)[0].passes()
	return func() {
		r.evictFiles()
		touchMemory(r.t, shapeBytesMax)
		r.measureTask(func(_ time.Time, done *atomic.Uint64) { done.Add(pass()) })
	}
}

// evictFiles drops the first node's files from the page cache. They must have been written to the disk.
func (r *round) evictFiles() {
	check(r.t, filepath.WalkDir(r.dataDir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return nil // a temporary file may be gone
		}
		if file, err := os.Open(path); err == nil {
			defer file.Close()
			return unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED)
		}
		return nil
	}))
}

// cleanedSoon also delays the deletion of replaced segments, or Kafka would end the connection that is reading one.
var cleanedSoon = []string{"cleanup.policy=compact", "segment.ms=2000", "min.cleanable.dirty.ratio=0.01", "file.delete.delay.ms=5000"}

// replayCleaned writes three updates for a key on average, and waits until the broker has removed the older ones.
func replayCleaned(t *wideTopic) task {
	const updates, keys = 900_000, 300_000
	client := t.kafkaClient(append(producerOptions(t.name, kgo.NoCompression(), 100_000),
		kgo.ProducerBatchMaxBytes(16<<10), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	written, value := map[int]bool{}, make([]byte, 100)
	write := func(key int) {
		written[key] = true
		record := &kgo.Record{Partition: int32(key % t.partitions), Key: fmt.Appendf(nil, "user-%07d", key), Value: value}
		client.Produce(t.ctx, record, func(_ *kgo.Record, err error) {
			if err != nil {
				t.t.Error(err)
			}
		})
	}
	random := rand.New(rand.NewPCG(1, 1))
	for range updates {
		write(random.IntN(keys))
	}
	check(t.t, client.Flush(t.ctx))
	time.Sleep(3 * time.Second) // Kafka ends a segment only for a record that is segment.ms later
	for p := range t.partitions {
		write(keys + p)
	}
	check(t.t, client.Flush(t.ctx))
	client.Close()
	consumers := t.consumers(2, withSession)
	for _, c := range consumers {
		c.allowsGaps = true
	}
	pass, replay := consumers[0].passes(), replayAgain(consumers)
	await(t.t, "the cleaning", func() error {
		if left := pass(); left != uint64(len(written)) {
			time.Sleep(time.Second)
			return fmt.Errorf("%d records are left of %d keys", left, len(written))
		}
		return nil
	})
	return replay
}
