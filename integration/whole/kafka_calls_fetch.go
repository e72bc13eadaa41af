package whole

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file checks K11.

// fullAnswers reads a backlog in answers that end at each kind of limit.
func (t *callTrial) fullAnswers() {
	c := t.connect()
	logs := append(c.newTopic("full", 3), c.newStream("plain", ""))
	logs[1], logs[3] = logs[3], logs[1] // Java, too, names a topic several times in one request
	for _, log := range logs {
		for range 6 {
			c.write(log, slices.Concat(plainSamples(1+rand.IntN(8), 100), anySamples(2)))
		}
		c.write(log, slices.Concat(plainSamples(1, 5000), plainSamples(2, 10)))
	}
	time.Sleep(spreadTime)
	for _, bytes := range [][2]int{{1, 1}, {1 << 20, 1}, {1, 1 << 20}, {1 << 20, 700}, {900, 1 << 20}, {2000, 900}, {0, 0}} {
		t.connect().readTogether(fetchLimits{wait: spreadTime, bytesMin: 1, bytesMax: bytes[0], partitionBytesMax: bytes[1]}, logs)
	}
	began := time.Now()
	c.fetchAll(fetchLimits{wait: 3 * promptly, bytesMin: 1 << 20, bytesMax: 2000, partitionBytesMax: 2000}, logs[0].at(0))
	t.check(time.Since(began) < promptly, "a full answer waits %v for its minimum", time.Since(began))
}

// readTogether reads logs to their ends in common requests. No partition's backlog may keep another one waiting.
func (c *trialConn) readTogether(limits fetchLimits, logs []*expectedLog) {
	var from []partitionOffset
	for _, log := range logs {
		from = append(from, log.at(0))
	}
	passedOver := make([]int, len(logs))
	for busy := true; busy; {
		busy = false
		got := c.fetchAll(limits, from...)
		for i, log := range logs {
			next := c.expectRecords(got[log.topicPartition], log, from[i].offset)
			if passedOver[i]++; next > from[i].offset || next == log.end() {
				passedOver[i] = 0
			}
			c.check(passedOver[i] <= 3*len(logs), "with the limits %+v, %d answers in a row have nothing at %v", limits, passedOver[i], from[i])
			if passedOver[i] > len(logs) {
				time.Sleep(spreadTime) // its records may still be on their way to this node
			}
			from[i].offset = next
			busy = busy || next < log.end()
		}
		if busy {
			c.app.events.add("full answers", 1)
		}
	}
}

// longPolls checks when a Fetch is answered.
func (t *callTrial) longPolls() {
	writer := t.connect()
	logs := writer.newTopic("polls", 2)
	log := logs[1]
	for _, c := range t.connectToAll() {
		// poll runs meanwhile in the first second of a Fetch at the ends.
		poll := func(what string, wait time.Duration, bytesMin int, meanwhile func(), want time.Duration, records int) {
			limits := usualLimits
			limits.wait = wait
			limits.bytesMin = bytesMin
			from := log.end()
			began := time.Now()
			c.post(limits.request(logs[0].at(0), log.at(from)))
			if meanwhile != nil {
				time.Sleep(time.Second)
				meanwhile()
			}
			got := c.nextFetched()[log.topicPartition]
			took := time.Since(began)
			t.check(took >= want && took < want+time.Second, "a Fetch %s takes %v, not %v", what, took, want)
			t.check(t.expectRecords(got, log, from) == from+int64(records), "a Fetch %s gets %d records, not %d", what, len(got.records), records)
			t.check(got.end == log.end(), "a Fetch %s has the high watermark %d, not %d", what, got.end, log.end())
		}
		small := func() { writer.write(log, plainSamples(1, 10)) }
		c.fetchAll(usualLimits, logs[0].at(0), log.at(log.end()))
		poll("without new records", 1500*time.Millisecond, 1, nil, 1500*time.Millisecond, 0)
		poll("without a wait", 0, 1, nil, 0, 0)
		poll("without a minimum", 5*time.Second, 0, nil, 0, 0)
		poll("that meets a record", 5*time.Second, 1, small, time.Second, 1)
		poll("that stays below its minimum", 2500*time.Millisecond, 1000, small, 2500*time.Millisecond, 1)
		poll("that reaches its minimum in steps", 5*time.Second, 1000, func() {
			for range 2 {
				small()
				time.Sleep(spreadTime)
			}
			writer.write(log, plainSamples(1, 1000))
		}, time.Second+2*spreadTime, 3)
	}
}

// fetchBounds seeks on one connection, and asks for partitions and offsets that don't exist beside those that do.
func (t *callTrial) fetchBounds() {
	const base = 1<<32 + 5
	writer := t.connect()
	logs := writer.newTopic("bounds", 4)
	high := writer.newStream("high", fmt.Sprint("--initial-offset ", base))
	high.base = base
	for _, log := range []*expectedLog{logs[0], logs[1], logs[2], high} {
		for range 4 {
			writer.write(log, anySamples(1+rand.IntN(9)))
		}
	}
	time.Sleep(spreadTime)
	unknown := []topicPartition{{topic: "bounds", number: 4}, {topic: "bounds", number: -1}, {topic: "missing"}, {topic: "high", number: 1}}
	for _, c := range t.connectToAll() {
		for _, log := range []*expectedLog{logs[0], logs[3], high} {
			c.expectOffsetAt(log.topicPartition, earliestOffset, log.base)
			c.seekAround(log)
		}
		c.eachVersion(kmsg.Fetch, func(int16) {
			limits := usualLimits
			limits.wait = 3 * promptly
			began := time.Now()
			got := c.fetchAll(limits, unknown[0].at(0), logs[1].at(logs[1].end()+1), logs[0].at(1), unknown[1].at(0), logs[2].at(-3), unknown[2].at(0), logs[3].at(0), unknown[3].at(0))
			t.check(time.Since(began) < promptly, "a Fetch holds its errors back for %v", time.Since(began))
			for _, p := range unknown {
				t.expect(fmt.Sprint("a Fetch of ", p), got[p].err, kerr.UnknownTopicOrPartition)
			}
			t.expect("a Fetch beyond the end", got[logs[1].topicPartition].err, kerr.OffsetOutOfRange)
			t.expect("a Fetch below offset 0", got[logs[2].topicPartition].err, kerr.OffsetOutOfRange)
			t.expectRecords(got[logs[0].topicPartition], logs[0], 1)
			t.expectRecords(got[logs[3].topicPartition], logs[3], 0)
		})
		c.eachVersion(kmsg.ListOffsets, func(int16) {
			got := c.listOffsets(latestOffset, unknown[0], logs[0].topicPartition, logs[1].topicPartition, unknown[2], logs[3].topicPartition, high.topicPartition)
			for _, log := range []*expectedLog{logs[0], logs[1], logs[3], high} {
				t.check(got[log.topicPartition].err == nil && got[log.topicPartition].offset == log.end(), "ListOffsets gives %+v, not %v", got[log.topicPartition], log.at(log.end()))
			}
			t.expect("ListOffsets for a missing partition", got[unknown[0]].err, kerr.UnknownTopicOrPartition)
			t.expect("ListOffsets for a missing topic", got[unknown[2]].err, kerr.UnknownTopicOrPartition)
		})
	}
}

// seekAround ends with a reader at the end, which must not take the offset after it either.
func (c *trialConn) seekAround(log *expectedLog) {
	limits := usualLimits
	limits.partitionBytesMax = 600
	for i := range 12 {
		from := log.base + rand.Int64N(int64(len(log.samples))+1)
		if i == 11 {
			from = log.end()
		}
		for range 1 + i%2 { // a client that has dropped an answer asks again
			got := c.fetchAll(limits, log.at(from))[log.topicPartition]
			c.check(c.expectRecords(got, log, from) > from || from == log.end(), "a Fetch at %v is empty", log.at(from))
			c.check(got.end == log.end() && (got.first == log.base || got.first == -1 && c.lastVersion < 5),
				"a Fetch at %v gives the bounds %d and %d, not %d and %d", log.at(from), got.first, got.end, log.base, log.end())
		}
	}
	c.expect("a Fetch just beyond the end", c.fetch(log.at(log.end()+1)).err, kerr.OffsetOutOfRange)
}

// topicCreatedAgain keeps its connections, whose readers, producers and commits belong to the former topic.
func (t *callTrial) topicCreatedAgain() {
	c := t.connect()
	former := c.newTopic("again", 2)
	first := c.initProducer()
	next := c.writeAt(first, former[0], anySamples(4))
	c.write(former[1], anySamples(9))
	c.expectCommit(t.group, former[0].at(3), 3)
	readers := t.connectToAll()
	for _, reader := range readers {
		reader.expectLog(former[0], 0)
		reader.expectLog(former[1], 0)
	}
	waiting := t.connect()
	limits := usualLimits
	limits.wait = 5 * promptly
	waiting.post(limits.request(former[0].at(4)))
	time.Sleep(spreadTime)
	id := c.describeTopic("again").TopicID
	began := time.Now()
	t.expect("a deletion", t.connect().deleteTopic("again"), nil)
	err := waiting.nextFetched()[former[0].topicPartition].err
	t.check(kerr.IsRetriable(err) && time.Since(began) < promptly, "a waiting Fetch gives %v, %v after its topic's deletion", err, time.Since(began))

	logs := t.connect().newTopic("again", 2)
	t.check(c.describeTopic("again").TopicID == id, "a topic that is created again has another id")
	c.expectCommitted(t.group, logs[0].at(-1))
	t.expectRefusal("a batch that follows those of the former topic", c.produce(logs[0].gets(next.batch(anySamples(1)))).err)
	c.writeAt(first, logs[0], anySamples(7))
	c.write(logs[1], anySamples(2))
	for _, reader := range readers {
		t.expect("a Fetch at the former topic's end", reader.fetch(logs[1].at(9)).err, kerr.OffsetOutOfRange)
		reader.pinned[kmsg.Fetch] = 12 // without ApiVersions, as @platformatic/kafka sends it
		t.expect("a Fetch that goes on from the former topic", reader.fetch(logs[0].at(4)).err, kerr.OffsetOutOfRange)
		delete(reader.pinned, kmsg.Fetch)
		reader.expectLog(logs[0], 4)
	}
	c.expectCommit(t.group, logs[0].at(2), 2)
}
