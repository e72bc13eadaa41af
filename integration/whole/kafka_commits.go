package whole

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/kafkaforms"
)

// This file records a group's commits, and checks the part of K4 that concerns them.

// groupPosition is what a commit stores, and what OffsetFetch gives.
type groupPosition struct {
	offset   int64
	metadata string
}

// noPosition is the answer for a group that has not committed.
var noPosition = groupPosition{offset: -1}

func (p groupPosition) String() string {
	return fmt.Sprintf("offset %d with the metadata %.40q", p.offset, p.metadata)
}

// commitLog is the history of a group in one partition. One client writes, and any may check.
//
// OffsetFetch must give the last commit that was acknowledged before the request, or a later attempt. An earlier
// attempt counts too if it has no answer, because a link may have held it back.
type commitLog struct {
	group     string
	partition topicPartition

	mu       sync.Mutex // guards all below
	attempts []commitAttempt
	durable  int // the index of the last acknowledged attempt
}

type commitAttempt struct {
	groupPosition
	arrived bool // a leader has taken it, so it can't overtake a later attempt
}

// newCommitLog begins with a position that is durable.
func newCommitLog(group string, p topicPartition, first groupPosition) *commitLog {
	return &commitLog{group: group, partition: p, attempts: []commitAttempt{{groupPosition: first, arrived: true}}}
}

// attempt precedes each request that may move the group.
func (l *commitLog) attempt(p groupPosition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.attempts = append(l.attempts, commitAttempt{groupPosition: p})
}

// noteArrival is for a stream client's store, which a crash may still lose.
func (l *commitLog) noteArrival() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.attempts[len(l.attempts)-1].arrived = true
}

func (l *commitLog) acknowledge() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.durable = len(l.attempts) - 1
	l.attempts[l.durable].arrived = true
}

// recent returns the last attempt for 0, the one before it for 1, and so on, or else the first one.
func (l *commitLog) recent(back int) groupPosition {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.attempts[max(len(l.attempts)-1-back, 0)].groupPosition
}

// hasCommitted tells whether a commit was acknowledged.
func (l *commitLog) hasCommitted() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.durable > 0
}

// has tells whether any attempt had a position.
func (l *commitLog) has(p groupPosition) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.attempts, func(a commitAttempt) bool { return a.groupPosition == p })
}

// hasOffset is has for any metadata.
func (l *commitLog) hasOffset(offset int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.attempts, func(a commitAttempt) bool { return a.offset == offset })
}

// beginFetch precedes a request. Its result judges the answer.
func (l *commitLog) beginFetch() (judge func(got groupPosition) error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	durable := l.durable
	return func(got groupPosition) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		for i, a := range l.attempts {
			if isReplaced := i < durable && a.arrived; !isReplaced && a.groupPosition == got {
				return nil
			}
		}
		return fmt.Errorf("OffsetFetch gives %v, although %s must go on at %v in %v, or at a later attempt", got, l.group, l.attempts[durable].groupPosition, l.partition)
	}
}

// commit sends a position without a member.
func (l *commitLog) commit(ctx context.Context, node kmsg.Requestor, p groupPosition) (acknowledged bool) {
	l.attempt(p)
	if acknowledged = commitPosition(ctx, node, l.group, l.partition, p); acknowledged {
		l.acknowledge()
	}
	return acknowledged
}

// checkCommit asks a node where a group goes on.
func (k *kafkaApp) checkCommit(ctx context.Context, node kmsg.Requestor, l *commitLog) (answered bool) {
	judge := l.beginFetch()
	got, answered := fetchPosition(ctx, node, l.group, l.partition)
	if err := judge(got); answered && err != nil {
		k.fail("%s: %v", k.ruleOrK8("K4"), err)
	}
	return answered
}

// commitOffset commits without a member, and without metadata.
func commitOffset(ctx context.Context, node kmsg.Requestor, group string, at partitionOffset) (acknowledged bool) {
	return commitPosition(ctx, node, group, at.partition, groupPosition{offset: at.offset})
}

func commitPosition(ctx context.Context, node kmsg.Requestor, group string, in topicPartition, p groupPosition) (acknowledged bool) {
	q := commitRequest(group, in.at(p.offset))
	q.Topics[0].Partitions[0].Metadata = &p.metadata
	answer, err := q.RequestWith(ctx, node)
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

// fetchOffset returns -1 for "no offset".
func fetchOffset(ctx context.Context, node kmsg.Requestor, group string, p topicPartition) (offset int64, answered bool) {
	got, answered := fetchPosition(ctx, node, group, p)
	return got.offset, answered
}

// fetchPosition heeds only the partition's code, as some clients do. Or it asks for all topics, as a lag monitor does.
func fetchPosition(ctx context.Context, node kmsg.Requestor, group string, p topicPartition) (_ groupPosition, answered bool) {
	if rand.IntN(2) == 0 {
		return fetchAmongAll(ctx, node, group, p)
	}
	q := kmsg.NewOffsetFetchRequest()
	q.Group = group
	q.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: p.topic, Partitions: []int32{p.number}}}
	answer, err := q.RequestWith(ctx, kafkaforms.Broker{Requestor: node})
	if err != nil || len(answer.Topics) == 0 { // franz-go answers by itself if it finds no coordinator
		return groupPosition{}, false
	}
	got := answer.Topics[0].Partitions[0]
	return positionIn(got), got.ErrorCode == 0
}

func fetchAmongAll(ctx context.Context, node kmsg.Requestor, group string, p topicPartition) (_ groupPosition, answered bool) {
	const allTopicsVersionMin = 2
	answer, err := (&kmsg.OffsetFetchRequest{Version: allTopicsVersionMin, Group: group}).RequestWith(ctx, kafkaforms.Broker{Requestor: node})
	if err != nil || answer.ErrorCode != 0 {
		return groupPosition{}, false
	}
	for _, t := range answer.Topics {
		for _, got := range t.Partitions {
			if t.Topic == p.topic && got.Partition == p.number {
				return positionIn(got), got.ErrorCode == 0
			}
		}
	}
	return noPosition, true
}

func positionIn(answer kmsg.OffsetFetchResponseTopicPartition) groupPosition {
	p := groupPosition{offset: answer.Offset}
	if answer.Metadata != nil {
		p.metadata = *answer.Metadata
	}
	return p
}
