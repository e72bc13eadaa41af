package peers

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file has the loads of shapeRows that commit, and that ask about offsets and topics.

// dialCoordinator connects to a group's coordinator.
func (t *wideTopic) dialCoordinator(group string) *kafkaConn {
	c := t.dialKafka(t.addrs[0])
	defer c.Close()
	var answer *kmsg.FindCoordinatorResponse
	await(t.t, "a coordinator", func() error {
		answer = exchange[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: group})
		return kerr.ErrorForCode(answer.ErrorCode)
	})
	return t.dialKafka(net.JoinHostPort(answer.Host, fmt.Sprint(answer.Port)))
}

// committer commits offset 1 of some partitions, and returns a function that commits other offsets each time.
func (t *wideTopic) committer(c *kafkaConn, group string, first, count int) (commit func()) {
	const offsetsMax = 100 // the topic has more records in each partition
	offsets := make([]kmsg.OffsetCommitRequestTopicPartition, count)
	request := &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: t.name, Partitions: offsets}}}
	try := func() (err error) {
		for i := range offsets {
			offsets[i] = kmsg.OffsetCommitRequestTopicPartition{Partition: int32((first + i) % t.partitions), Offset: offsets[i].Offset%offsetsMax + 1, LeaderEpoch: -1}
		}
		for _, p := range exchange[*kmsg.OffsetCommitResponse](c, request).Topics[0].Partitions {
			err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
		}
		return err
	}
	await(t.t, "a commit", try)
	return func() {
		if err := try(); err != nil {
			t.t.Fatal(err)
		}
	}
}

// withRecords gives each partition 130 records.
func (t *wideTopic) withRecords() *wideTopic {
	producers{clients: 1, window: 1, records: 130, size: 100}.fill(t, 1)
	return t
}

// commitAll has each group commit all partitions, whenever its last commit is answered.
func commitAll(groups int) func(*wideTopic) task {
	return func(t *wideTopic) task {
		t.withRecords()
		var tasks []task
		for i := range groups {
			group := fmt.Sprint(t.name, "-", i)
			tasks = append(tasks, inTurn(t.committer(t.dialCoordinator(group), group, 0, t.partitions)))
		}
		return together(tasks...)
	}
}

// offsetLister returns a function that asks each leader for the offsets of its partitions at a time.
func (t *wideTopic) offsetLister() func(millis int64) {
	conns := map[string]*kafkaConn{}
	for addr := range t.ledBy {
		conns[addr] = t.dialKafka(addr)
	}
	return func(millis int64) {
		for addr, c := range conns {
			_, err := t.listOffsets(c, t.ledBy[addr], millis)
			check(t.t, err)
		}
	}
}

func listEnds(t *wideTopic) task {
	list := t.withRecords().offsetLister()
	return inTurn(func() { list(atTheEnd) })
}

func listByTime(t *wideTopic) task {
	from := time.Now().UnixMilli()
	smallBatches.fill(t, 80e6)
	length, list := time.Now().UnixMilli()-from, t.offsetLister()
	return inTurn(func() { list(from + rand.N(length)) })
}

// wantOffsets asks for a group's offsets in all topics.
func (c *kafkaConn) wantOffsets(group string, count int) {
	answer := exchange[*kmsg.OffsetFetchResponse](c, &kmsg.OffsetFetchRequest{Version: 7, Group: group})
	checkCode(c.t, answer.ErrorCode)
	if len(answer.Topics) != 1 || len(answer.Topics[0].Partitions) != count {
		c.t.Fatalf("%s has the offsets %+v", group, answer.Topics)
	}
}

func fetchAllOffsets(t *wideTopic) task {
	const committed = 4
	c := t.withRecords().dialCoordinator(t.name)
	t.committer(c, t.name, 0, committed)
	return inTurn(func() { c.wantOffsets(t.name, committed) })
}

func listTopics(t *wideTopic) task {
	c := t.dialKafka(t.addrs[0])
	return inTurn(func() {
		exchange[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: &t.name}}})
	})
}

// scrapeLag makes the requests of a lag exporter, to a single node: it describes the groups, and asks for the offsets of
// each one and for the partitions' ends.
func scrapeLag(t *wideTopic) task {
	const groups, committed = 200, 25
	c := t.withRecords().dialCoordinator(t.name)
	describe := &kmsg.DescribeGroupsRequest{Version: 5}
	for i := range groups {
		describe.Groups = append(describe.Groups, fmt.Sprint(t.name, "-", i))
		t.committer(c, describe.Groups[i], i*committed, committed)
	}
	list := t.offsetLister()
	return inTurn(func() {
		for _, group := range exchange[*kmsg.DescribeGroupsResponse](c, describe).Groups {
			checkCode(t.t, group.ErrorCode)
		}
		for _, group := range describe.Groups {
			c.wantOffsets(group, committed)
		}
		list(atTheEnd)
	})
}
