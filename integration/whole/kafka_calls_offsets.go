package whole

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/kafkaforms"
	"github.com/millrace/millrace/tracking"
)

// This file checks the part of K14 that concerns committed offsets.

// commitAll commits without a member.
func (c *trialConn) commitAll(group string, offsets ...partitionOffset) map[topicPartition]error {
	return c.commitAs(&kmsg.OffsetCommitRequest{Group: group, Generation: -1}, offsets...)
}

func (c *trialConn) commitAs(q *kmsg.OffsetCommitRequest, offsets ...partitionOffset) map[topicPartition]error {
	q.RetentionTimeMillis = -1
	for _, at := range offsets {
		if len(q.Topics) == 0 || q.Topics[len(q.Topics)-1].Topic != at.partition.topic {
			q.Topics = append(q.Topics, kmsg.OffsetCommitRequestTopic{Topic: at.partition.topic})
		}
		t := &q.Topics[len(q.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: at.partition.number, Offset: at.offset, Timestamp: -1, LeaderEpoch: -1, Metadata: new("note")})
	}
	all := map[topicPartition]error{}
	for _, t := range exchange[*kmsg.OffsetCommitResponse](c, q).Topics {
		for _, p := range t.Partitions {
			all[topicPartition{topic: t.Topic, number: p.Partition}] = kerr.ErrorForCode(p.ErrorCode)
		}
	}
	for _, at := range offsets {
		_, found := all[at.partition]
		c.check(found, "the answer to a commit lacks %v", at.partition)
	}
	return all
}

// committed asks for all partitions if none are given. The error is that of the whole answer.
func (c *trialConn) committed(group string, partitions ...topicPartition) (map[topicPartition]listedOffset, error) {
	q := &kmsg.OffsetFetchRequest{Group: group}
	if len(partitions) == 0 {
		q.Version = 2
	}
	for _, p := range partitions {
		if len(q.Topics) == 0 || q.Topics[len(q.Topics)-1].Topic != p.topic {
			q.Topics = append(q.Topics, kmsg.OffsetFetchRequestTopic{Topic: p.topic})
		}
		t := &q.Topics[len(q.Topics)-1]
		t.Partitions = append(t.Partitions, p.number)
	}
	a := exchange[*kmsg.OffsetFetchResponse](c, q)
	all := map[topicPartition]listedOffset{}
	for _, t := range a.Topics {
		for _, p := range t.Partitions {
			c.check(p.LeaderEpoch == -1, "OffsetFetch gives the leader epoch %d, which no call can check", p.LeaderEpoch)
			all[topicPartition{topic: t.Topic, number: p.Partition}] = listedOffset{err: kerr.ErrorForCode(p.ErrorCode), offset: p.Offset}
		}
	}
	for _, p := range partitions {
		_, found := all[p]
		c.check(found, "the answer to OffsetFetch lacks %v", p)
	}
	return all, kerr.ErrorForCode(a.ErrorCode)
}

func (c *trialConn) expectCommitted(group string, want ...partitionOffset) {
	var partitions []topicPartition
	for _, at := range want {
		partitions = append(partitions, at.partition)
	}
	got, err := c.committed(group, partitions...)
	c.expect("OffsetFetch", err, nil)
	for _, at := range want {
		c.check(got[at.partition] == listedOffset{offset: at.offset}, "OffsetFetch gives %s %+v, not %v", group, got[at.partition], at)
	}
}

// expectAllCommitted asks without naming a topic.
func (c *trialConn) expectAllCommitted(group string, offsets ...partitionOffset) {
	want := map[topicPartition]listedOffset{}
	for _, at := range offsets {
		want[at.partition] = listedOffset{offset: at.offset}
	}
	got, err := c.committed(group)
	c.check(err == nil && maps.Equal(got, want), "OffsetFetch for all topics gives %s %v and %v, not %v", group, got, err, offsets)
}

// expectCommit commits, and checks where the group then goes on.
func (c *trialConn) expectCommit(group string, at partitionOffset, want int64) {
	c.expect(fmt.Sprint("a commit of ", at), c.commitAll(group, at)[at.partition], nil)
	c.expectCommitted(group, at.partition.at(want))
}

func (t *callTrial) commits() {
	c := t.connect()
	log := c.newStream("commits", "")
	c.write(log, anySamples(20))
	other := t.connect()
	c.eachVersion(kmsg.OffsetCommit, func(version int16) {
		group := fmt.Sprint("group-", version)
		c.expectCommitted(group, log.at(-1))
		c.expectCommit(group, log.at(latestOffset), -1)
		for _, offset := range []int64{int64(version), 20, 7, 0, 1, 2, 1, 0, 1 << 33, 5} {
			c.expectCommit(group, log.at(offset), offset)
			other.expectCommitted(group, log.at(offset))
		}
		t.connect().expectCommit(group, log.at(3), 3) // a connection's first commit takes another way
		c.expectCommit(group, log.at(latestOffset), -1)
		c.expectCommit(group, log.at(earliestOffset), 0)
		c.expectCommit(group, log.at(latestOffset), -1)
		other.expectCommitted(group, log.at(-1))
		c.expectCommit(group, log.at(4), 4)
	})
	c.expectCommit("rewound", log.at(earliestOffset), 0)
	t.expect("a commit that repeats its partition", c.commitAll("rewound", log.at(9), log.at(12), log.at(6))[log.topicPartition], nil)
	t.expect("a commit with a generation but no id", c.commitOf(joinedMember{group: "rewound", generation: 3}, log.at(15)), kerr.UnknownMemberID)
	c.expectCommitted("rewound", log.at(6))

	ctx, cancel := context.WithTimeout(context.Background(), consumeTimeout)
	defer cancel()
	streams, err := client.DialLeader(ctx, t.streamConfig(), log.topic)
	t.expect("a stream client", err, nil)
	defer streams.Abort()
	c.expectCommit("shared", log.at(10), 10)
	stored, err := streams.QueryOffset(ctx, "shared", log.topic)
	t.check(err == nil && stored == 9, "after a commit of 10, the stream port gives %d and %v", stored, err)
	t.expect("a stored offset", streams.StoreOffset("shared", log.topic, 14), nil)
	time.Sleep(spreadTime)
	c.expectCommitted("shared", log.at(15))
	c.expectCommit("shared", log.at(10), 10)
}

// commitsOfManyPartitions gives each partition and group another offset, so that none can pass for another.
func (t *callTrial) commitsOfManyPartitions() {
	c := t.connect()
	wide := c.newTopic("wide", 4)
	plain := c.newStream("plain", "")
	idle := c.newTopic("idle", 1)[0]
	missing := topicPartition{topic: "missing"}
	beyond := topicPartition{topic: "wide", number: 4}
	c.expectAllCommitted("one")
	c.eachVersion(kmsg.OffsetFetch, func(version int16) {
		n := 10 * int64(version)
		got := c.commitAll("one", wide[3].at(n+3), beyond.at(1), wide[0].at(0), wide[2].at(n+2), missing.at(1), plain.at(n+4))
		for p, err := range got {
			if p == missing || p == beyond {
				t.expect(fmt.Sprint("a commit in ", p), err, kerr.UnknownTopicOrPartition)
			} else {
				t.expect("a commit beside failing ones", err, nil)
			}
		}
		c.expectCommit("two", wide[1].at(n+5), n+5)
		c.expectCommitted("one", wide[2].at(n+2), wide[1].at(-1), beyond.at(-1), wide[0].at(0), wide[3].at(n+3), missing.at(-1), idle.at(-1), plain.at(n+4))
		if version >= 2 {
			c.expectAllCommitted("one", wide[0].at(0), wide[2].at(n+2), wide[3].at(n+3), plain.at(n+4))
			c.expectAllCommitted("two", wide[1].at(n+5))
		}
	})
	var many []partitionOffset // more than the port handles at once
	for number := range int32(70) {
		many = append(many, topicPartition{topic: "wide", number: 69 - number}.at(int64(100+number)))
	}
	for p, err := range c.commitAll("three", many...) {
		t.check((err == nil) == (int(p.number) < len(wide)), "one of many commits gives %v in %v", err, p)
	}
	c.expectAllCommitted("three", many[len(many)-len(wide):]...)
	t.expectRefusal("a commit under the name of a remembered start", c.commitAll(tracking.StartName("one"), idle.at(5))[idle.topicPartition])
	c.expectCommitted("one", idle.at(-1))
	none := exchange[*kmsg.OffsetFetchResponse](c, &kmsg.OffsetFetchRequest{Group: "one", Topics: []kmsg.OffsetFetchRequestTopic{}})
	t.check(len(none.Topics) == 0, "OffsetFetch for no topic gives %+v", none.Topics)
}

// offsetsOfManyGroups checks that each group of one OffsetFetch is answered once, with its own offsets and code.
func (t *callTrial) offsetsOfManyGroups() {
	c := t.connect()
	wide := c.newTopic("wide", 2)
	c.commitAll("one", wide[0].at(1), wide[1].at(2))
	c.commitAll("two", wide[1].at(3))
	c.commitAll("three", wide[0].at(4))
	named := func(group string, partition int32) kmsg.OffsetFetchRequestGroup {
		return kafkaforms.Group(group, []kmsg.OffsetFetchRequestTopic{{Topic: "wide", Partitions: []int32{partition}}})
	}
	stale := named("one", 1)
	stale.MemberID = new("gone")
	stale.MemberEpoch = 7
	a := exchange[*kmsg.OffsetFetchResponse](c, &kmsg.OffsetFetchRequest{Version: 8, Groups: []kmsg.OffsetFetchRequestGroup{
		named("one", 0), kafkaforms.Group("two", nil), named("", 0), stale, named("two", 0), kafkaforms.Group("three", nil), kafkaforms.Group("none", nil),
	}})
	var got []string
	for _, g := range a.Groups {
		text := fmt.Sprintf("%s(%d)", g.Group, g.ErrorCode)
		for _, topic := range g.Topics {
			for _, p := range topic.Partitions {
				text += fmt.Sprintf(" %d=%d", p.Partition, p.Offset)
			}
		}
		got = append(got, text)
	}
	want := []string{"one(0) 0=1 1=2", "two(0) 1=3", "(24) 0=-1", "three(0) 0=4", "none(0)"}
	t.check(slices.Equal(got, want), "OffsetFetch for many groups gives %q, not %q", got, want)
}
