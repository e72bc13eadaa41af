package whole

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
)

// managedRecords is a partition whose records a tool deletes. Its only producer is idempotent, so each record's number is
// its offset. The start must lie between deleted and doomed:
//
//	0 ── gone ── deleted ── perhaps gone ── doomed ── must be there ── stored
type managedRecords struct {
	app       *kafkaApp
	partition topicPartition

	stored  atomic.Int64 // follows the last acknowledged record
	deleted atomic.Int64 // the highest start that a call has answered
	doomed  atomic.Int64 // the highest offset of a call that has succeeded, or still may
}

// managedBytes is a record's value. A segment holds about thirty.
const managedBytes = 2000

func (m *managedRecords) produce(c *kgo.Client) {
	defer c.Close()
	for ; !m.app.finishing.Load(); time.Sleep(m.app.idlePace()) {
		var records []*kgo.Record
		for i := range int64(3) {
			value := fmt.Appendf(nil, "%-*d", managedBytes, m.stored.Load()+i)
			records = append(records, &kgo.Record{Topic: managedTopic, Partition: m.partition.number, Value: value})
		}
		if err := c.ProduceSync(context.Background(), records...).FirstErr(); err != nil {
			m.app.fail("K5: the producer of %v has given up a record: %v", m.partition, err)
		}
		m.stored.Add(int64(len(records)))
	}
}

func (m *managedRecords) send(c *kafkaConn, offset int64) (start int64, outcome error, answered bool) {
	partitions := []kmsg.DeleteRecordsRequestTopicPartition{{Partition: m.partition.number, Offset: offset}}
	q := &kmsg.DeleteRecordsRequest{TimeoutMillis: 10_000, Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: managedTopic, Partitions: partitions}}}
	a, answered := m.app.try(c, q)
	if !answered {
		return 0, nil, false
	}
	got := a.(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0]
	return got.LowWatermark, kerr.ErrorForCode(got.ErrorCode), true
}

// delete may name an offset that is gone already. Only partition 1 asks for the end, because such a call without an answer
// may still delete any record, which leaves nothing to check.
func (m *managedRecords) delete(c *kafkaConn) (answered bool) {
	k := m.app
	before := m.doomed.Load()
	stored := m.stored.Load()
	offset := stored - rand.Int64N(stored-m.deleted.Load()*3/4+1)
	m.doomed.Store(max(before, offset))
	if m.partition.number == 1 && rand.IntN(8) == 0 {
		offset = latestOffset
		m.doomed.Store(math.MaxInt64)
	}
	switch start, outcome, answered := m.send(c, offset); {
	case !answered, errors.Is(outcome, kerr.RequestTimedOut):
		k.events.add("unanswered deletions of records", 1)
		return answered
	case errors.Is(outcome, kerr.OffsetOutOfRange):
		k.fail("K16: DeleteRecords calls %v out of range, although %d records were acknowledged", m.partition.at(offset), stored)
	case outcome != nil:
		m.doomed.Store(before)
	case offset == latestOffset && start >= stored:
		m.doomed.Store(max(before, start))
		m.deleted.Store(max(m.deleted.Load(), start))
		k.events.add("deletions of all records", 1)
	case offset != latestOffset && offset <= start && start <= m.doomed.Load():
		m.deleted.Store(max(m.deleted.Load(), start))
		k.events.add("deletions of records", 1)
	default:
		k.fail("K16: DeleteRecords at %v of %d records gives the start %d", m.partition.at(offset), stored, start)
	}
	return true
}

func (m *managedRecords) deleteBeyondEnd(c *kafkaConn) (answered bool) {
	_, outcome, answered := m.send(c, 1<<30)
	if answered && outcome == nil {
		m.app.fail("K16: DeleteRecords beyond the end of %v has succeeded", m.partition)
	}
	return answered
}

// check allows an earlier start during a fault, because a node's metadata may lag then.
func (m *managedRecords) check(c *kafkaConn) (answered bool) {
	k := m.app
	began := time.Now()
	deleted := m.deleted.Load()
	doomed := m.doomed.Load()
	partitions := []kmsg.ListOffsetsRequestTopicPartition{{Partition: m.partition.number, Timestamp: earliestOffset}}
	a, answered := k.try(c, &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: managedTopic, Partitions: partitions}}})
	if !answered {
		return false
	}
	got := a.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
	if got.ErrorCode != 0 {
		return false
	}
	if returned := got.Offset < deleted && k.calm.since(began); returned || got.Offset > doomed {
		k.fail("K16: %v begins at %d, but its calls allow only %d to %d", m.partition, got.Offset, deleted, doomed)
	}
	if deleted > 0 {
		all, answered := k.tryFetch(c, fetchLimits{bytesMax: 1, partitionBytesMax: 1}, m.partition.at(deleted-1))
		if !answered {
			return false
		}
		if len(all[m.partition].records) > 0 && k.calm.since(began) {
			k.fail("K16: a Fetch gets the deleted record %v", m.partition.at(deleted-1))
		}
	}
	if doomed < m.stored.Load() {
		m.checkStreamPort(deleted, began)
		_, answered = m.read(c, doomed)
	}
	return answered
}

// checkStreamPort checks where a new subscription begins. A fault may keep it from getting anything.
func (m *managedRecords) checkStreamPort(deleted int64, began time.Time) {
	k := m.app
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	c, err := client.Dial(ctx, k.config(ctx, kafkaMachine))
	if err != nil {
		return
	}
	defer c.Abort()
	var first int64
	subscription := client.ConsumerConfig{Stream: partitionName(managedTopic, int(m.partition.number)), Offset: client.First()}
	err = receive(ctx, c, subscription, func(d *client.Delivery) bool {
		first = int64(d.Header.BaseOffset)
		return false
	})
	if err != nil {
		return
	}
	k.events.add("subscriptions after deletions", 1)
	if returned := first < deleted && k.calm.since(began); returned || first > m.doomed.Load() {
		k.fail("K16: the stream port begins %v at %d, but its calls allow only %d to %d", m.partition, first, deleted, m.doomed.Load())
	}
}

// read checks the records of one Fetch, and returns the offset after them.
func (m *managedRecords) read(c *kafkaConn, from int64) (next int64, answered bool) {
	all, answered := m.app.tryFetch(c, fetchLimits{wait: time.Second, bytesMin: 1, bytesMax: 1 << 20, partitionBytesMax: 8 * managedBytes}, m.partition.at(from))
	got := all[m.partition]
	if errors.Is(got.err, kerr.OffsetOutOfRange) && from >= m.doomed.Load() {
		m.app.fail("K16: %v is gone, although no call has deleted it", m.partition.at(from))
	}
	for _, r := range got.records {
		if r.offset != from || int64(numberIn(r.value)) != from {
			m.app.fail("K16: a Fetch at %v gets record %d at offset %d", m.partition.at(from), numberIn(r.value), r.offset)
		}
		from++
	}
	return from, answered && got.err == nil
}

func (m *managedRecords) obstacleToReadingAll() string {
	c := m.app.dialAnyNode()
	defer c.Close()
	for from := m.doomed.Load(); from < m.stored.Load(); {
		next, _ := m.read(c, from)
		if next == from {
			return fmt.Sprint("no node gives ", m.partition.at(from))
		}
		from = next
	}
	return ""
}
