package whole

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file checks K12 in a healthy cluster.

// retentionTime lets each replica apply its retention; see scaleDown.
const retentionTime = 12 * time.Second

// parkReaders returns a connection to each node that has read a log's first record.
func (t *callTrial) parkReaders(log *expectedLog) []*trialConn {
	limits := usualLimits
	limits.partitionBytesMax = 1
	conns := t.connectToAll()
	for _, c := range conns {
		t.check(t.expectRecords(c.fetchAll(limits, log.at(0))[log.topicPartition], log, 0) == 1, "a Fetch for one byte does not get one record")
	}
	return conns
}

// expectOvertaken lets a parked reader go on. It may get what its node still has in memory, but must not skip.
func (c *trialConn) expectOvertaken(log *expectedLog) {
	for next, began := int64(1), time.Now(); next < log.end(); {
		got := c.fetch(log.at(next))
		if errors.Is(got.err, kerr.OffsetOutOfRange) {
			c.app.events.add("readers overtaken by retention", 1)
			return
		}
		next = c.expectRecords(got, log, next)
		c.check(time.Since(began) < 2*promptly, "a reader gets neither records nor an error at the deleted %v", log.at(next))
	}
}

// expectStart checks all that a node says of a log whose records below an offset are deleted.
func (c *trialConn) expectStart(log *expectedLog, first int64) {
	c.expectOffsetAt(log.topicPartition, earliestOffset, first)
	for _, deleted := range []int64{0, first / 2, first - 1} {
		c.expect(fmt.Sprint("a Fetch at the deleted ", log.at(deleted)), c.fetch(log.at(deleted)).err, kerr.OffsetOutOfRange)
	}
	got := c.fetch(log.at(first))
	c.expectRecords(got, log, first)
	c.check(got.end == log.end() && (got.first == first || c.lastVersion < 5), "a Fetch gives the bounds %d and %d, not %d and %d", got.first, got.end, first, log.end())
	c.expectLog(log, first)
	if first < log.end() {
		c.expectOffsetAt(log.topicPartition, 0, first)
	}
	c.expectCommitted("at-start", log.at(first)) // offset 0 would be out of range, and a reset to latest would skip the rest
	c.expectCommitted("behind", log.at(2))
	c.expectCommit("rewound", log.at(earliestOffset), first)
}

func (t *callTrial) retentionBySize() {
	const limit, valueBytes = 3 * segmentBytes, 2000
	c := t.connect()
	log := c.newTopic("size", 1, fmt.Sprint("retention.bytes=", limit), fmt.Sprint("segment.bytes=", segmentBytes))[0]
	next := c.writeAt(c.initProducer(), log, plainSamples(3, valueBytes))
	c.expectCommit("at-start", log.at(0), 0)
	c.expectCommit("behind", log.at(2), 2)
	parked := t.parkReaders(log)
	tail := t.connect()
	tail.pinned[kmsg.Fetch] = servedVersions[kmsg.Fetch].newest
	for range 40 {
		from := log.end()
		c.write(log, plainSamples(8, valueBytes))
		tail.expectLog(log, from)
	}
	time.Sleep(retentionTime)
	first := c.listOffset(log.topicPartition, earliestOffset).offset
	kept := (log.end() - first) * valueBytes
	t.check(kept > limit-2*segmentBytes && kept < limit+2*segmentBytes, "a topic with a limit of %d bytes keeps %d", limit, kept)
	for _, reader := range parked {
		reader.expectOvertaken(log)
		reader.expectStart(log, first)
	}
	t.await(retentionTime, func() string {
		got := tail.fetch(log.at(log.end()))
		return unless(got.first == first, fmt.Sprintf("a lasting reader has the log start offset %d, not %d", got.first, first))
	})
	c.writeAt(next, log, anySamples(1)) // its producer outlasts its records
}

// retentionByAge lets all records expire, so that no later one shows a reader the jump.
func (t *callTrial) retentionByAge() {
	const age = 8 * time.Second
	c := t.connect()
	log := c.newTopic("age", 1, fmt.Sprint("retention.ms=", age.Milliseconds()))[0]
	began := time.Now()
	for range 4 {
		c.write(log, anySamples(3))
	}
	c.expectCommit("at-start", log.at(0), 0)
	c.expectCommit("behind", log.at(2), 2)
	parked := t.parkReaders(log)
	t.await(2*age+retentionTime, func() string {
		first := c.listOffset(log.topicPartition, earliestOffset).offset
		t.check(first == 0 || time.Since(began) >= age, "records expire after %v of %v", time.Since(began), age)
		return unless(first == log.end(), "some records have not expired")
	})
	time.Sleep(retentionTime)
	first := log.end()
	for _, reader := range parked {
		reader.expectOvertaken(log)
		reader.expectStart(log, first)
	}
	c.write(log, anySamples(2))
	time.Sleep(spreadTime)
	t.connect().expectStart(log, first)
}
