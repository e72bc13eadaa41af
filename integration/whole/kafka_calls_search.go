package whole

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/bucket/saving"
)

// This file has the trials of K21.

// scatteredSamples have timestamps around a time, which they pass in both directions.
func scatteredSamples(count, valueBytes int, around int64) (samples []sample) {
	for range count {
		s := sample{value: noise(valueBytes), millis: around + rand.Int64N(4000) - 2000}
		if rand.IntN(10) == 0 {
			s.millis = rand.Int64N(around)
		}
		samples = append(samples, s)
	}
	return samples
}

// writeScattered writes batches whose timestamps go from the past to the future. Each has about 32 KiB.
func (c *trialConn) writeScattered(log *expectedLog, batches int) {
	now := time.Now().UnixMilli()
	for i := range batches {
		samples := scatteredSamples(8, 4<<10, now+int64(i-batches/2)*1000)
		if log.end() == 0 { // the highest time, until it is deleted
			samples[rand.IntN(8)].millis = now + time.Hour.Milliseconds()
		}
		c.write(log, samples)
	}
}

// expectSearches compares searches with the samples from the partition's earliest offset on.
func (c *trialConn) expectSearches(log *expectedLog, count int) {
	first := c.listOffset(log.topicPartition, earliestOffset).offset
	visible := log.samples[first-log.base:]
	times := []int64{0, math.MaxInt64, time.Now().UnixMilli()}
	for range count {
		times = append(times, log.samples[rand.IntN(len(log.samples))].millis+rand.Int64N(2))
	}
	for _, millis := range times {
		want := listedOffset{offset: -1, millis: -1}
		if i := slices.IndexFunc(visible, func(s sample) bool { return s.millis >= millis }); i >= 0 {
			want = listedOffset{offset: first + int64(i), millis: visible[i].millis}
		}
		got := c.expectOffsetAt(log.topicPartition, millis, want.offset)
		c.check(got == want, "a search for the time %d gives the time %d, not %d", millis, got.millis, want.millis)
	}
	highest := slices.MaxFunc(visible, func(a, b sample) int { return cmp.Compare(a.millis, b.millis) }).millis
	at := slices.IndexFunc(visible, func(s sample) bool { return s.millis == highest })
	c.expectHighest(log.topicPartition, listedOffset{offset: first + int64(at), millis: highest})
}

// highestTime asks ListOffsets for the record with the highest timestamp.
const highestTime = -3

func (c *trialConn) expectHighest(p topicPartition, want listedOffset) {
	c.pinned[kmsg.ListOffsets] = 7
	defer delete(c.pinned, kmsg.ListOffsets)
	got := c.listOffset(p, highestTime)
	c.check(got == want, "the highest time of %v is %+v, not %+v", p, got, want)
}

// searchAndTrim searches through each node, and again after DeleteRecords and a trim, which end inside batches.
func (t *callTrial) searchAndTrim(log *expectedLog, count int) {
	t.operate("user tags %s kafka-alter", t.vhost)
	conns := t.connectToAll()
	search := func() {
		for _, c := range conns {
			c.expectSearches(log, count/len(conns))
		}
	}
	search()
	before := log.end()/8 + rand.Int64N(8)
	partitions := []kmsg.DeleteRecordsRequestTopicPartition{{Offset: before}}
	q := &kmsg.DeleteRecordsRequest{TimeoutMillis: 10_000, Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: log.topic, Partitions: partitions}}}
	got := exchange[*kmsg.DeleteRecordsResponse](conns[0], q).Topics[0].Partitions[0]
	t.check(got.ErrorCode == 0 && got.LowWatermark == before, "DeleteRecords at %v gives %+v", log.at(before), got)
	time.Sleep(spreadTime)
	search()
	t.operate("stream trim %s --vhost %s --before %d --yes", partitionName(log.topic, 0), t.vhost, log.end()/2+rand.Int64N(8))
	search()
	t.app.events.add("searches of trimmed topics", 1)
}

func (t *callTrial) searchByTime() {
	c := t.connect()
	logs := c.newTopic("search", 2, fmt.Sprint("segment.bytes=", segmentBytes))
	c.writeScattered(logs[0], 8)
	c.expectOffsetAt(logs[1].topicPartition, 0, -1)
	c.expectHighest(logs[1].topicPartition, listedOffset{offset: -1, millis: -1})
	t.searchAndTrim(logs[0], 30)
}

// searchTiered needs a bucket. It waits until several parts have left the disk.
func (t *callTrial) searchTiered() {
	const parts, batches = 4, saving.PartBytes/32/(32<<10) + 1 // they become a part with the next restore point
	c := t.connect()
	log := c.newTopic("tiered", 1, fmt.Sprint("segment.bytes=", segmentBytes))[0]
	for range parts {
		c.writeScattered(log, batches)
		time.Sleep(uploadEvery * 3 / 2)
	}
	t.await(siteTimeout, func() string {
		replica, _ := t.nodes[0].AdminParts().Replicas.Running.Replica(t.stream("tiered-0").Incarnation)
		return unless(int64(replica.LogFirst()) > log.end()/2, "the records stay on the disk")
	})
	t.searchAndTrim(log, 40)
	t.app.events.add("searches of tiered topics", 1)
}

// searchByStoring uses records whose own timestamps run backwards, and then sets LogAppendTime.
func (t *callTrial) searchByStoring() {
	sizes := []int64{1, 3, 1, 4, 1} // a chunk of one record is the edge at either end
	t.operate("user tags %s kafka-alter", t.vhost)
	writer := t.connect()
	logs := writer.newTopic("stamped", 2)
	log := logs[0]
	var before []int64
	for i, size := range sizes {
		before = append(before, time.Now().UnixMilli())
		time.Sleep(time.Second)
		writer.write(log, slices.Repeat([]sample{{value: noise(4), millis: int64(1000 - i)}}, int(size)))
		time.Sleep(time.Second)
	}
	err, answered := t.app.editConfigs(writer.kafkaConn, log.topic, false, "message.timestamp.type=LogAppendTime")
	t.check(answered && err == nil, "LogAppendTime gives %v", err)
	time.Sleep(spreadTime)
	for _, c := range t.connectToAll() {
		var first int64
		for i, millis := range before {
			found := c.expectOffsetAt(log.topicPartition, millis, first)
			first += sizes[i]
			t.check(found.millis > millis && found.millis < millis+2000, "a search for the time %d finds the time %d", millis, found.millis)
			c.expectOffsetAt(log.topicPartition, found.millis, found.offset)
			if i+1 < len(sizes) {
				c.expectOffsetAt(log.topicPartition, found.millis+1, first)
			} else {
				c.expectOffsetAt(log.topicPartition, found.millis+1, -1)
				c.expectHighest(log.topicPartition, found)
			}
		}
		c.expectOffsetAt(log.topicPartition, 0, 0)
		c.expectOffsetAt(logs[1].topicPartition, before[0], -1)
		c.expectHighest(logs[1].topicPartition, listedOffset{offset: -1, millis: -1})
	}
}
