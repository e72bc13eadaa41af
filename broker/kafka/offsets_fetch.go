package kafka

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/tracking"
)

type fetchedOffset = kmsg.OffsetFetchResponseTopicPartition

func (h *handlers) offsetFetch(q *kmsg.OffsetFetchRequest, a *kmsg.OffsetFetchResponse) {
	all := q.Topics == nil
	if all {
		q.Topics = h.allPartitions()
	}
	leaders := &leaders{client: h.client}
	catchUp := sync.OnceValue(h.client.CatchUp)
	invalid := checkGroupID(q.Group)
	noMetadata := new("")
	var tasks []func()
	for _, t := range q.Topics {
		answers := make([]fetchedOffset, len(t.Partitions))
		a.Topics = append(a.Topics, kmsg.OffsetFetchResponseTopic{Topic: t.Topic, Partitions: answers})
		for i, partition := range t.Partitions {
			p := &answers[i]
			*p = fetchedOffset{Partition: partition, Offset: noOffset, LeaderEpoch: -1, Metadata: noMetadata}
			stream, err := h.surelyToRead(topicPartition{topic: t.Topic, partition: partition}, catchUp)
			switch err = cmp.Or(invalid, err); {
			case err == nil:
				tasks = append(tasks, func() { h.fetchOffset(leaders, stream, q.Group, p) })
			case !errors.Is(err, errUnknownTopic): // as on Kafka, an unknown partition just has no offset
				p.ErrorCode = codeOf(err, coordinatorLoadInProgress)
			}
		}
	}
	runAll(tasks)
	a.ErrorCode = codeOf(invalid, invalidGroupID)
	failTogether(a)
	if all {
		dropPartitionsWithoutOffset(a)
	}
}

func (h *handlers) allPartitions() (list []kmsg.OffsetFetchRequestTopic) {
	for _, name := range h.topics.all() {
		asked := kmsg.OffsetFetchRequestTopic{Topic: name}
		t, _ := h.topics.find(name) // one that has just been deleted has no streams
		for i, stream := range t.Streams {
			if h.client.May(catalog.Read, stream) { // the client has not asked for the others, so they are no refusal to log
				asked.Partitions = append(asked.Partitions, int32(i))
			}
		}
		list = append(list, asked)
	}
	return list
}

func (h *handlers) fetchOffset(leaders *leaders, stream *catalog.Stream, group string, p *fetchedOffset) {
	err := leaders.ask(stream, func(leader *route.Target) (err error) {
		p.Offset, err = h.position(leader, group)
		return err
	})
	p.ErrorCode = codeOf(err, coordinatorLoadInProgress)
}

// position returns where a group goes on; see tracking.Position.
func (h *handlers) position(leader *route.Target, group string) (int64, error) {
	if err := confirm(leader); err != nil {
		return noOffset, err
	}
	p, err := tracking.QueryPosition(leader.QueryOffset, group, h.client.Broker().Untracked(group))
	switch stored, known := p.WithStart(); {
	case err != nil, !known, tracking.After(stored) > math.MaxInt64: // operators exempt a partition with the highest number
		return noOffset, err
	case stored == tracking.AtStart: // retention may have deleted offset 0, and "out of range" would skip the rest too
		first, err := leader.Resolve(segstore.Spec{Kind: segstore.First})
		return int64(first), err
	default:
		return int64(tracking.After(stored)), nil
	}
}

// failTogether spreads a temporary failure to the whole answer. Some clients read only its code, and others only the
// partitions' codes. Either would take a bare -1 for "no offset".
func failTogether(a *kmsg.OffsetFetchResponse) {
	hasFailed := func(t kmsg.OffsetFetchResponseTopic) bool {
		return slices.ContainsFunc(t.Partitions, func(p fetchedOffset) bool { return p.ErrorCode == coordinatorLoadInProgress })
	}
	if !slices.ContainsFunc(a.Topics, hasFailed) {
		return
	}
	a.ErrorCode = coordinatorLoadInProgress
	for _, t := range a.Topics {
		for i := range t.Partitions {
			t.Partitions[i].ErrorCode = a.ErrorCode
			t.Partitions[i].Offset = noOffset
		}
	}
}

func dropPartitionsWithoutOffset(a *kmsg.OffsetFetchResponse) {
	for i, t := range a.Topics {
		a.Topics[i].Partitions = slices.DeleteFunc(t.Partitions, func(p fetchedOffset) bool { return p.Offset == noOffset })
	}
	a.Topics = slices.DeleteFunc(a.Topics, func(t kmsg.OffsetFetchResponseTopic) bool { return len(t.Partitions) == 0 })
}
