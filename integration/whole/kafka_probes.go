package whole

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file checks K4. Clients prefer leaders and leave a node that fails, so they rarely meet one with an outdated
// view. A probe stays with its node. It notes what was acknowledged before it asks, and accepts any error.

const (
	probeEvery = 400 * time.Millisecond
	// probeTimeout is long enough to get the answer of a node that gives up on a leader.
	probeTimeout = 15 * time.Second
)

// A probe gets the end of a partition's acknowledged records, and tells whether the node has answered without an error.
type probe func(ctx context.Context, node kmsg.Requestor, end partitionOffset) (answered bool)

// startProbes gives each call a connection of its own, because a call that waits holds up the later ones.
func (k *kafkaApp) startProbes(machine int) {
	go k.repeat(machine, "ListOffsets", probeEvery, k.probeEnd)
	go k.repeat(machine, "searches", 2*probeEvery, k.probeSearch)
	go k.repeat(machine, "Fetch", probeEvery, k.probeFetch)
	go k.replay(machine)
	if k.packs {
		go k.replayStreams(machine)
	}
	go k.repeat(machine, "OffsetFetch", probeEvery, k.probeCommit)
	go k.repeat(machine, "DescribeGroups", 3*probeEvery, k.probeGroup)
	go k.repeat(machine, "OffsetCommit", 4*probeEvery, k.commitNewGroup)
	for number := range int32(firstPartitions) {
		c := k.newCommitter(kafkaPartition(number))
		k.ledger.addCommitter(c.log)
		go k.repeat(machine, "further commits", 3*probeEvery, c.commitDuringFaults)
	}
}

func (k *kafkaApp) repeat(machine int, call string, every time.Duration, ask probe) {
	c := k.open(kgo.SeedBrokers(address(machine, kafkaPort)), kgo.RequestTimeoutOverhead(probeTimeout))
	defer c.Close()
	for ; !k.finishing.Load(); time.Sleep(rand.N(2 * every)) {
		if end := k.ledger.anyEnd(); end.offset > 0 && ask(context.Background(), c.SeedBrokers()[0], end) {
			k.events.add("probes of "+call, 1)
		}
	}
}

func (k *kafkaApp) probeEnd(ctx context.Context, node kmsg.Requestor, end partitionOffset) bool {
	const latest = -1
	q := kmsg.NewListOffsetsRequest()
	q.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: kafkaTopic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: end.partition.number, Timestamp: latest}}}}
	answer, err := q.RequestWith(ctx, node)
	if err != nil {
		return false
	}
	got := answer.Topics[0].Partitions[0]
	if got.ErrorCode == 0 && got.Offset < end.offset {
		k.fail("K4: ListOffsets gives the end %d, although all before %v was acknowledged", got.Offset, end)
	}
	return got.ErrorCode == 0
}

func (k *kafkaApp) probeFetch(ctx context.Context, node kmsg.Requestor, end partitionOffset) bool {
	q := kmsg.NewFetchRequest()
	q.Topics = []kmsg.FetchRequestTopic{{Topic: kafkaTopic, Partitions: []kmsg.FetchRequestTopicPartition{{Partition: end.partition.number, FetchOffset: end.offset, PartitionMaxBytes: 1}}}}
	answer, err := q.RequestWith(ctx, node)
	if err != nil || answer.ErrorCode != 0 {
		return false
	}
	got := answer.Topics[0].Partitions[0]
	endsEarly := got.ErrorCode == 0 && got.HighWatermark < end.offset
	if endsEarly || got.ErrorCode == kerr.OffsetOutOfRange.Code {
		k.fail("K4: Fetch gives code %d and the end %d, although all before %v was acknowledged", got.ErrorCode, got.HighWatermark, end)
	}
	return got.ErrorCode == 0
}

// commitNewGroup makes a group's first commit, which no fault may lose.
func (k *kafkaApp) commitNewGroup(ctx context.Context, node kmsg.Requestor, end partitionOffset) bool {
	group := fmt.Sprintf("once-%x", rand.Uint64())
	const none = -1
	if commitOffset(ctx, node, group, partitionOffset{partition: end.partition, offset: none}) { // as a copy of a group's offsets does
		if offset, answered := fetchOffset(ctx, node, group, end.partition); answered && offset != none {
			k.fail("K3: a commit of -1 has moved the new group %s to %d in %v", group, offset, end.partition)
		}
	}
	return k.commitOnce(ctx, node, group, end)
}

func (k *kafkaApp) commitOnce(ctx context.Context, node kmsg.Requestor, group string, at partitionOffset) (acknowledged bool) {
	l := newCommitLog(group, at.partition, noPosition)
	if acknowledged = l.commit(ctx, node, groupPosition{offset: at.offset}); acknowledged {
		k.ledger.addCommit(l)
	}
	return acknowledged
}

// commitInBurst makes first commits in the first half of a burst, so that its fault follows one closely.
func (k *kafkaApp) commitInBurst(p topicPartition, pace time.Duration) {
	c := k.dialAnyNode()
	defer c.Close()
	for end := time.Now().Add(pace * kafkaBurstRounds / 2); time.Now().Before(end); time.Sleep(pace / 4) {
		if !k.commitOnce(context.Background(), c, fmt.Sprintf("once-%x", rand.Uint64()), p.at(k.ledger.endOf(p.number))) {
			return
		}
	}
}

// probeCommit asks for the newest group, or for that of any node's committer.
func (k *kafkaApp) probeCommit(ctx context.Context, node kmsg.Requestor, _ partitionOffset) bool {
	l := k.ledger.anyCommitLog()
	return l != nil && k.checkCommit(ctx, node, l)
}

// probeGroup describes a group that has committed, and so exists.
func (k *kafkaApp) probeGroup(ctx context.Context, node kmsg.Requestor, _ partitionOffset) bool {
	l := k.ledger.anyCommitLog()
	if l == nil || !l.hasCommitted() {
		return false
	}
	answer, err := (&kmsg.DescribeGroupsRequest{Groups: []string{l.group}}).RequestWith(ctx, node)
	if err != nil || answer.Groups[0].ErrorCode != 0 {
		return false
	}
	if state := answer.Groups[0].State; state != "Empty" {
		k.fail("K4: %s has committed in %v, but is described as %s", l.group, l.partition, state)
	}
	return true
}
