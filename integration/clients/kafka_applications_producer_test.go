package clients

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// The producer sends countedBurst records every countedInterval, so each of countedPartitions gets about one a second.
const (
	countedBurst    = 12
	countedInterval = 250 * time.Millisecond
)

// A countedRecord is a record as the producer or an application saw it. Its value holds its number.
type countedRecord struct {
	number    int
	topic     string
	partition int32
	offset    int64
	at        time.Time
}

// parseCountedRecord reads a line of an application. It returns false for any other line than a record's.
func parseCountedRecord(line string) (countedRecord, bool) {
	r := countedRecord{at: time.Now()}
	_, err := fmt.Sscanf(line, "record %s %d %d %d", &r.topic, &r.partition, &r.offset, &r.number)
	return r, err == nil
}

// topicPartition names the record's partition, as in orders/2.
func (r countedRecord) topicPartition() string { return fmt.Sprint(r.topic, "/", r.partition) }

func (r countedRecord) sameOffset(other countedRecord) bool {
	return r.topic == other.topic && r.partition == other.partition && r.offset == other.offset
}

func (r countedRecord) String() string {
	return fmt.Sprintf("number %d at offset %d of %s (%s)", r.number, r.offset, r.topicPartition(), r.at.Format(time.TimeOnly))
}

// A countedProducer sends 0, 1, 2 and so on to the partitions in turn. Its client also asks the test's questions.
type countedProducer struct {
	t          *testing.T
	client     *kgo.Client
	partitions int
	record     func(number int) *kgo.Record
	next       atomic.Int64
	halt       func()

	mu     sync.Mutex
	stored []countedRecord // in the order of their acknowledgements
}

// dialAsKafkaGuest returns a client with short timeouts, so that the producer gets past a frozen node before the applications do.
func dialAsKafkaGuest(t *testing.T, addrs []string, options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(addrs...), kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism()),
		kgo.ProduceRequestTimeout(3*time.Second), kgo.RequestTimeoutOverhead(3*time.Second), kgo.MetadataMinAge(time.Second))...)
	harness.Must(t, err)
	t.Cleanup(client.Close)
	return client
}

func plainNumber(number int) *kgo.Record { return kgo.StringRecord(strconv.Itoa(number)) }

func startCountedProducer(t *testing.T, addrs []string, partitions int, record func(number int) *kgo.Record) *countedProducer {
	turn := 0
	inTurn := kgo.BasicConsistentPartitioner(func(string) func(*kgo.Record, int) int {
		return func(_ *kgo.Record, partitions int) int { turn++; return turn % partitions }
	})
	p := &countedProducer{t: t, partitions: partitions, record: record}
	p.client = dialAsKafkaGuest(t, addrs, kgo.DefaultProduceTopic(countedTopic), kgo.RecordPartitioner(inTurn),
		kgo.ProducerBatchCompression(kgo.NoCompression())) // KafkaJS and kafka-python need another package for snappy
	ctx, cancel := context.WithCancel(t.Context())
	var sending sync.WaitGroup
	sending.Go(func() { p.send(ctx) })
	p.halt = func() { cancel(); sending.Wait() }
	t.Cleanup(p.halt)
	p.awaitRound()
	return p
}

func (p *countedProducer) send(ctx context.Context) {
	for ticks := time.Tick(countedInterval); ctx.Err() == nil; <-ticks {
		for range countedBurst {
			number := int(p.next.Add(1) - 1)
			p.client.Produce(p.t.Context(), p.record(number), func(r *kgo.Record, err error) { p.noteAnswer(number, r, err) })
		}
	}
}

func (p *countedProducer) noteAnswer(number int, r *kgo.Record, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.stored = append(p.stored, countedRecord{number: number, topic: r.Topic, partition: r.Partition, offset: r.Offset, at: time.Now()})
	} else if p.t.Context().Err() == nil {
		p.t.Errorf("K5: the producer gave up number %d: %v", number, err)
	}
}

// sent returns how many records the producer has sent, which is the next one's number.
func (p *countedProducer) sent() int { return int(p.next.Load()) }

// acknowledged returns the acknowledged records from a number on.
func (p *countedProducer) acknowledged(first int) []countedRecord {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.stored), func(r countedRecord) bool { return r.number < first })
}

// awaitRound waits until each partition has stored a new record, and returns all acknowledged records.
func (p *countedProducer) awaitRound() []countedRecord {
	p.t.Helper()
	first := p.sent()
	rig.Retry(p.t, countedWithin, func() error {
		reached := map[int32]bool{}
		for _, r := range p.acknowledged(first) {
			reached[r.partition] = true
		}
		if len(reached) < p.partitions {
			return fmt.Errorf("K5: the producer reaches %d of %d partitions", len(reached), p.partitions)
		}
		return nil
	})
	return p.acknowledged(0)
}

// usePartitions returns once the producer has written to the last of the topic's added partitions.
func (p *countedProducer) usePartitions(count int) {
	p.t.Helper()
	p.partitions = count
	first := p.sent()
	rig.Within(p.t, "the producer uses the added partitions", countedWithin, func() bool {
		p.client.ForceMetadataRefresh()
		return slices.ContainsFunc(p.acknowledged(first), func(r countedRecord) bool { return int(r.partition) == count-1 })
	})
}

// stop returns all records, once they are acknowledged.
func (p *countedProducer) stop() []countedRecord {
	p.t.Helper()
	p.halt()
	rig.Within(p.t, "K5: all records are acknowledged", countedWithin, func() bool { return len(p.acknowledged(0)) == p.sent() })
	return p.acknowledged(0)
}

// groupCoordinatedBy returns a group's name whose coordinator is the node at addr.
func groupCoordinatedBy(t *testing.T, client *kgo.Client, addr, prefix string) (name string) {
	t.Helper()
	suffix := 0
	rig.Within(t, addr+" coordinates a group", countedWithin, func() bool {
		suffix++
		name = fmt.Sprint(prefix, "-", suffix)
		answer, err := (&kmsg.FindCoordinatorRequest{CoordinatorKey: name}).RequestWith(t.Context(), client)
		return err == nil && answer.ErrorCode == 0 && fmt.Sprint(answer.Port) == portOf(t, addr)
	})
	return name
}

func (p *countedProducer) hasCommitted(group string) error {
	offsets, err := kafkaCommits(p.t.Context(), p.client, group)
	if err == nil && len(offsets) < p.partitions {
		return fmt.Errorf("%s has committed on %d of %d partitions", group, len(offsets), p.partitions)
	}
	return err
}

// kafkaCommits returns a group's committed offsets, one for each partition that has any.
func kafkaCommits(ctx context.Context, client *kgo.Client, group string) (offsets []int64, err error) {
	answer, err := (&kmsg.OffsetFetchRequest{Group: group}).RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	for _, topic := range answer.Topics {
		for _, partition := range topic.Partitions {
			if partition.Offset >= 0 {
				offsets = append(offsets, partition.Offset)
			}
		}
	}
	return offsets, kerr.ErrorForCode(answer.ErrorCode)
}
