package whole

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file lets the trials of calls write and read partitions, and compares each answer with what they must hold.

// These stand for a partition's ends in ListOffsets and in a commit.
const (
	latestOffset   = -1
	earliestOffset = -2
)

// promptly is how long a healthy cluster may take for an answer that waits for nothing.
const promptly = 2 * time.Second

// expectedLog is what a partition must hold.
type expectedLog struct {
	topicPartition
	base    int64 // the offset of the first sample
	samples []sample
}

func (l *expectedLog) end() int64 { return l.base + int64(len(l.samples)) }

// newTopic takes configs in the form name=value. It returns once each node serves each partition.
func (c *trialConn) newTopic(name string, partitions int, configs ...string) (logs []*expectedLog) {
	c.expect("the creation of "+name, c.createTopic(topicToCreate(name, partitions, configs...), false), nil)
	for number := range int32(partitions) {
		logs = append(logs, &expectedLog{topicPartition: topicPartition{topic: name, number: number}})
	}
	c.awaitLeaders(logs...)
	return logs
}

// newStream lets the operator create a plain stream.
func (c *trialConn) newStream(name, flags string) *expectedLog {
	c.operate("stream create %s --vhost %s %s %s", name, c.vhost, c.packingFlag(), flags)
	log := &expectedLog{topicPartition: topicPartition{topic: name}}
	c.awaitLeaders(log)
	return log
}

// packingFlag keeps a new stream from packing, unless the trial's topics do.
func (t *callTrial) packingFlag() string {
	if t.packs {
		return ""
	}
	return "--compression-type uncompressed"
}

func (c *trialConn) awaitLeaders(logs ...*expectedLog) {
	for _, log := range logs {
		c.await(shareTimeout, func() string {
			err := c.listOffset(log.topicPartition, latestOffset).err
			return unless(err == nil, fmt.Sprintf("%v gives %v", log.topicPartition, err))
		})
	}
	time.Sleep(spreadTime)
}

func topicToCreate(name string, partitions int, configs ...string) kmsg.CreateTopicsRequestTopic {
	t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: int32(partitions), ReplicationFactor: -1}
	for _, config := range configs {
		key, value, _ := strings.Cut(config, "=")
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	return t
}

func (c *trialConn) createTopic(t kmsg.CreateTopicsRequestTopic, validateOnly bool) error {
	if !c.packs { // first, so that a later value counts
		t.Configs = append(topicToCreate("", 0, "compression.type=uncompressed").Configs, t.Configs...)
	}
	q := &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{t}, ValidateOnly: validateOnly, TimeoutMillis: 10_000}
	if validateOnly {
		q.Version = 1
	}
	a := exchange[*kmsg.CreateTopicsResponse](c, q)
	c.check(len(a.Topics) == 1 && a.Topics[0].Topic == t.Topic, "the creation of %s is answered with %+v", t.Topic, a.Topics)
	time.Sleep(spreadTime)
	return kerr.ErrorForCode(a.Topics[0].ErrorCode)
}

func (c *trialConn) deleteTopic(name string) error {
	a := exchange[*kmsg.DeleteTopicsResponse](c, &kmsg.DeleteTopicsRequest{TopicNames: []string{name}, TimeoutMillis: 10_000})
	c.check(len(a.Topics) == 1 && *a.Topics[0].Topic == name, "the deletion of %s is answered with %+v", name, a.Topics)
	time.Sleep(spreadTime)
	return kerr.ErrorForCode(a.Topics[0].ErrorCode)
}

func (c *trialConn) nextProduced() map[topicPartition]produced {
	q := c.pending[0].Request.(*kmsg.ProduceRequest)
	all, err := readProduced(q, nextAnswer[*kmsg.ProduceResponse](c))
	c.expect("a Produce", err, nil)
	return all
}

// produce sends a batch a second time if it is told to, as it is after its producer has used another connection.
func (c *trialConn) produce(b addressedBatch) produced {
	if got := c.produceOnce(b); !errors.Is(got.err, kerr.NotLeaderForPartition) {
		return got
	}
	return c.produceOnce(b)
}

func (c *trialConn) produceOnce(b addressedBatch) produced {
	c.post(produceRequest([]int16{acksAll, acksLeader}[rand.IntN(2)], b))
	return c.nextProduced()[b.to]
}

// write sends samples without a producer id.
func (c *trialConn) write(log *expectedLog, samples []sample) {
	c.expectStored("a batch", c.produce(log.gets(newBatch(samples))), log, samples)
}

// expectStored adds samples to a log.
func (t *trial) expectStored(what string, got produced, log *expectedLog, samples []sample) {
	t.expect(what, got.err, nil)
	t.check(got.base == log.end(), "%s is told the offset %d, not %v", what, got.base, log.at(log.end()))
	log.samples = append(log.samples, samples...)
}

func (c *trialConn) nextFetched() map[topicPartition]fetchedPartition {
	q := c.pending[0].Request.(*kmsg.FetchRequest)
	all, err := readFetched(q, nextAnswer[*kmsg.FetchResponse](c), c.packs)
	c.expect(fmt.Sprint("version ", q.Version, " of Fetch"), err, nil)
	return all
}

// fetchAll repeats a request while a partition is told to try again, as it is while its reader opens.
func (c *trialConn) fetchAll(limits fetchLimits, from ...partitionOffset) (all map[topicPartition]fetchedPartition) {
	c.await(promptly, func() string {
		q := limits.request(from...)
		q.IsolationLevel = int8(rand.IntN(2))
		q.Rack = "rack"
		c.post(q)
		all = c.nextFetched()
		for p, got := range all {
			if errors.Is(got.err, kerr.NotLeaderForPartition) {
				return fmt.Sprintf("a Fetch of %v gives %v", p, got.err)
			}
		}
		return ""
	})
	return all
}

func (c *trialConn) fetch(from partitionOffset) fetchedPartition {
	return c.fetchAll(usualLimits, from)[from.partition]
}

// expectRecords checks an answer to a Fetch at an offset, and returns the offset after it.
func (t *trial) expectRecords(got fetchedPartition, log *expectedLog, next int64) int64 {
	t.expect(fmt.Sprint("a Fetch at ", log.at(next)), got.err, nil)
	t.check(got.end <= log.end(), "the high watermark %d is beyond %v", got.end, log.at(log.end()))
	for _, r := range got.records {
		t.check(r.offset == next, "a Fetch skips from %v to offset %d", log.at(next), r.offset)
		want := log.samples[next-log.base]
		t.check(r.equal(want), "%v has %v, not %v", log.at(next), r.sample, want)
		next++
	}
	return next
}

// expectLog reads from an offset to the end.
func (c *trialConn) expectLog(log *expectedLog, next int64) {
	c.expectOffsetAt(log.topicPartition, latestOffset, log.end())
	for moved := time.Now(); next < log.end(); {
		got := c.fetch(log.at(next))
		if next = c.expectRecords(got, log, next); len(got.records) > 0 {
			moved = time.Now()
		}
		c.check(time.Since(moved) < promptly, "a reader gets nothing at %v", log.at(next))
	}
}

// listedOffset is the answer of ListOffsets for one partition.
type listedOffset struct {
	err            error
	offset, millis int64
}

func (o listedOffset) String() string {
	return fmt.Sprintf("the offset %d and the error %v", o.offset, o.err)
}

func (c *trialConn) listOffsets(millis int64, partitions ...topicPartition) map[topicPartition]listedOffset {
	q := kmsg.NewPtrListOffsetsRequest()
	q.IsolationLevel = int8(rand.IntN(2))
	for _, p := range partitions {
		if len(q.Topics) == 0 || q.Topics[len(q.Topics)-1].Topic != p.topic {
			q.Topics = append(q.Topics, kmsg.ListOffsetsRequestTopic{Topic: p.topic})
		}
		t := &q.Topics[len(q.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p.number, CurrentLeaderEpoch: -1, Timestamp: millis})
	}
	all := map[topicPartition]listedOffset{}
	for _, t := range exchange[*kmsg.ListOffsetsResponse](c, q).Topics {
		for _, p := range t.Partitions {
			c.check(p.LeaderEpoch == -1, "ListOffsets gives the leader epoch %d, which no call can check", p.LeaderEpoch)
			all[topicPartition{topic: t.Topic, number: p.Partition}] = listedOffset{err: kerr.ErrorForCode(p.ErrorCode), offset: p.Offset, millis: p.Timestamp}
		}
	}
	for _, p := range partitions {
		_, found := all[p]
		c.check(found, "the answer to ListOffsets lacks %v", p)
	}
	return all
}

func (c *trialConn) listOffset(p topicPartition, millis int64) listedOffset {
	return c.listOffsets(millis, p)[p]
}

func (c *trialConn) expectOffsetAt(p topicPartition, millis, want int64) listedOffset {
	got := c.listOffset(p, millis)
	c.check(got.err == nil && got.offset == want, "ListOffsets for the time %d gives %d and %v, not %v", millis, got.offset, got.err, p.at(want))
	return got
}
