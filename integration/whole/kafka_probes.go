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
	go k.repeat(machine, "Fetch", probeEvery, k.probeFetch)
	go k.replay(machine)
	go k.repeat(machine, "OffsetFetch", probeEvery, k.probeLastCommit)
	go k.repeat(machine, "OffsetCommit", 4*probeEvery, k.commitNewGroup)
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
	acknowledged := commitOffset(ctx, node, group, end)
	if acknowledged {
		k.ledger.addCommit(kafkaCommit{group: group, at: end})
	}
	return acknowledged
}

// commitInBurst makes first commits in the first half of a burst, so that its fault follows one closely.
func (k *kafkaApp) commitInBurst(p topicPartition, pace time.Duration) {
	c := k.dialAnyNode()
	defer c.Close()
	for end := time.Now().Add(pace * kafkaBurstRounds / 2); time.Now().Before(end); time.Sleep(pace / 4) {
		commit := kafkaCommit{group: fmt.Sprintf("once-%x", rand.Uint64()), at: p.at(k.ledger.endOf(p.number))}
		if !commitOffset(context.Background(), c, commit.group, commit.at) {
			return
		}
		k.ledger.addCommit(commit)
	}
}

func (k *kafkaApp) probeLastCommit(ctx context.Context, node kmsg.Requestor, _ partitionOffset) bool {
	commits := k.ledger.allCommits()
	return len(commits) > 0 && k.checkCommit(ctx, node, commits[len(commits)-1])
}

func (k *kafkaApp) checkCommit(ctx context.Context, node kmsg.Requestor, c kafkaCommit) (answered bool) {
	offset, answered := fetchOffset(ctx, node, c.group, c.at.partition)
	if answered && offset != c.at.offset {
		k.fail("K4: OffsetFetch gives %d, although %s must go on at %v", offset, c.group, c.at)
	}
	return answered
}

// commitOffset commits without a member.
func commitOffset(ctx context.Context, node kmsg.Requestor, group string, at partitionOffset) (acknowledged bool) {
	answer, err := commitRequest(group, at).RequestWith(ctx, node)
	return err == nil && answer.Topics[0].Partitions[0].ErrorCode == 0
}

func commitRequest(group string, at partitionOffset) *kmsg.OffsetCommitRequest {
	q := kmsg.NewPtrOffsetCommitRequest()
	q.Group = group
	q.Generation = -1
	partitions := []kmsg.OffsetCommitRequestTopicPartition{{Partition: at.partition.number, Offset: at.offset}}
	q.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: at.partition.topic, Partitions: partitions}}
	return q
}

// fetchOffset returns -1 for "no offset". It heeds only the partition's code, as some clients do.
func fetchOffset(ctx context.Context, node kmsg.Requestor, group string, p topicPartition) (offset int64, answered bool) {
	q := kmsg.NewOffsetFetchRequest()
	q.Group = group
	q.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: p.topic, Partitions: []int32{p.number}}}
	answer, err := q.RequestWith(ctx, node)
	if err != nil || len(answer.Topics) == 0 { // franz-go answers by itself if it finds no coordinator
		return 0, false
	}
	got := answer.Topics[0].Partitions[0]
	return got.Offset, got.ErrorCode == 0
}
