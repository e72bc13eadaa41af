package kafka

import (
	"cmp"
	"errors"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

var (
	errGroupID = refuse(invalidGroupID, "a group's id has 1 to 255 bytes of UTF-8, and is not the name of a remembered start")
	errStandby = refuse(topicAuthorizationFailed, "the group's offset belongs to the cluster that this stream mirrors")
)

// checkGroupID accepts the ids that can be consumer names.
func checkGroupID(id string) error {
	if _, isStart := tracking.ConsumerOf(id); isStart || id == "" || catalog.GroupName(id) != nil {
		return errGroupID
	}
	return nil
}

// offsetCommit stores offsets under the group's id. It drops their metadata, for which the log has no place.
// It ignores the timestamp of version 1 and the retention of versions 2 to 4, because offsets don't expire by them.
func (h *handlers) offsetCommit(q *kmsg.OffsetCommitRequest, a *kmsg.OffsetCommitResponse) {
	leaders := &leaders{client: h.client}
	committer := h.committer(q)
	mustJoin := sync.OnceValue(func() bool { return h.mustJoin(committer.caller) })
	var tasks []func()
	offsets := lastOffsets(q)
	for _, t := range q.Topics {
		answers := make([]kmsg.OffsetCommitResponseTopicPartition, len(t.Partitions))
		a.Topics = append(a.Topics, kmsg.OffsetCommitResponseTopic{Topic: t.Topic, Partitions: answers})
		for i, p := range t.Partitions {
			at := topicPartition{topic: t.Topic, partition: p.Partition}
			stream, err := h.surelyToRead(at, committer.catchUp)
			isDeleted := committer.isMember && errors.Is(err, errUnknownTopic)
			if isDeleted { // Java would retry this commit before its next join, and read nothing for five minutes
				err = nil
			}
			err = cmp.Or(err, committer.err)
			tasks = append(tasks, func() {
				if err == nil && !isDeleted {
					err = leaders.ask(stream, func(leader *route.Target) error {
						if stores, err := committer.mayStore(at, leader.Stream); !stores {
							return err
						}
						return h.commit(leader, q.Group, offsets[at])
					})
				}
				if errors.Is(err, errNoQuorum) && mustJoin() { // see groups_withheld.go
					err = errRebalancing
				}
				answers[i] = kmsg.OffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: codeOf(err, coordinatorLoadInProgress)}
			})
		}
	}
	runAll(tasks)
}

// lastOffsets returns each partition's offset. If a request repeats a partition, the last one counts, as on Kafka. Its
// entries are stored side by side, so they must all store that one.
func lastOffsets(q *kmsg.OffsetCommitRequest) map[topicPartition]int64 {
	offsets := map[topicPartition]int64{}
	for _, t := range q.Topics {
		for _, p := range t.Partitions {
			offsets[topicPartition{topic: t.Topic, partition: p.Partition}] = p.Offset
		}
	}
	return offsets
}

// surelyToRead catches up with the metadata before it calls a partition unknown, because clients take that as final here.
func (h *handlers) surelyToRead(at topicPartition, catchUp func() error) (*catalog.Stream, error) {
	if stream, err := h.topics.toRead(at); !errors.Is(err, errUnknownTopic) {
		return stream, err
	}
	if err := catchUp(); err != nil {
		return nil, err
	}
	return h.topics.toRead(at)
}

// commit stores an offset as the client has sent it, which may be one of the two special values.
func (h *handlers) commit(leader *route.Target, group string, offset int64) error {
	switch {
	case leader.Stream.Mirror.Switched, leader.DropsStores(group):
		h.client.Warn(errStandby, "stream", leader.Stream.Name, "group", group)
		return errStandby
	case offset == earliest:
		return h.storePosition(leader, group, 0)
	case offset == latest:
		return h.commitEnd(leader, group)
	case offset < 0:
		return errOutOfRange
	}
	return h.storePosition(leader, group, chunk.Offset(offset))
}

// storePosition makes a group go on at an offset.
//
// Stores are paced, so a crash can lose the last ones, and the group then repeats records. But if it lost a group's
// first store, the group would have no offset, and skip to the end. So a connection's first commit waits until
// the name has a durable value.
func (h *handlers) storePosition(leader *route.Target, group string, next chunk.Offset) error {
	if stored := tracking.Before(next); (tracking.Position{Offset: stored, Stored: true}).NeedsStart() {
		// A commit of 1 stores a 0, which any remembered start overrules, even a later one. So it becomes the start too.
		if err := leader.StoreNow(tracking.StartName(group), stored); err != nil {
			return err
		}
	}
	name := offsetName{stream: leader.Stream.Incarnation, timeline: leader.Stream.Timeline().ID, group: group}
	if !h.names.has(name) {
		if err := leader.StoreIfAbsent(group, tracking.Before(next)); err != nil {
			return err
		}
		h.names.add(name)
	}
	return leader.StoreNow(group, tracking.Before(next))
}
