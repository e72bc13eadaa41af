package kafka

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// visibleFirst returns a partition's log start offset, given the range of its log.
func visibleFirst(leader *route.Target, first, end chunk.Offset) (chunk.Offset, error) {
	visible, err := leader.SkipDeleted(first)
	return max(first, min(visible, end)), err
}

// visibleRange is confirmedRange without the deleted records. It may have to read the bucket.
func visibleRange(leader *route.Target) (first, end chunk.Offset, err error) {
	if first, end, err = confirmedRange(leader); err == nil {
		first, err = visibleFirst(leader, first, end)
	}
	return first, end, err
}

// deletion is a request's part for one partition.
type deletion struct {
	offset int64 // as asked
	err    error
	start  chunk.Offset           // afterwards
	move   catalog.KafkaStartMove // zero if nothing rises
}

// deleteRecords makes one change of the catalog for all partitions, or none if no start rises. Kafka Streams sends this call
// twice a minute from each thread.
func (h *handlers) deleteRecords(q *kmsg.DeleteRecordsRequest, a *kmsg.DeleteRecordsResponse) {
	var topics []string
	partitions := map[string][]int32{}
	deletions := map[topicPartition]*deletion{}
	for _, t := range q.Topics {
		for _, p := range t.Partitions {
			at := topicPartition{topic: t.Topic, partition: p.Partition}
			if partitions[t.Topic] == nil {
				topics = append(topics, t.Topic)
			}
			if deletions[at] == nil {
				partitions[t.Topic] = append(partitions[t.Topic], p.Partition)
			}
			deletions[at] = &deletion{offset: p.Offset} // as on Kafka, the last offset of a repeated partition counts
		}
	}
	each := func(topic string, visit func(partition int32, d *deletion)) {
		for _, partition := range partitions[topic] {
			visit(partition, deletions[topicPartition{topic: topic, partition: partition}])
		}
	}

	leaders := &leaders{client: h.client}
	var tasks []func()
	for _, topic := range topics {
		t, refused := h.toAlter(kmsg.DeleteRecords, topic)
		each(topic, func(partition int32, d *deletion) {
			switch {
			case refused != nil:
				d.err = refused
			case partition < 0 || int(partition) >= len(t.streams):
				d.err = errUnknownTopic
			case t.streams[partition].Kafka.Cleanup == catalog.CleanupCompact:
				d.err = errNeverDeletes
			default:
				tasks = append(tasks, func() {
					d.err = leaders.ask(t.streams[partition], func(leader *route.Target) error { return h.planDeletion(leader, d) })
				})
			}
		})
	}
	runAll(tasks)

	command := &catalog.DeleteKafkaRecords{VHost: h.client.VHost()}
	for _, topic := range topics {
		planned := catalog.KafkaDeletion{Topic: topic}
		each(topic, func(_ int32, d *deletion) {
			if d.rises() {
				planned.Partitions = append(planned.Partitions, d.move)
			}
		})
		if planned.Partitions != nil {
			command.Topics = append(command.Topics, planned)
		}
	}
	unrecorded := h.recordDeletion(command)

	for _, topic := range topics {
		answer := kmsg.DeleteRecordsResponseTopic{Topic: topic}
		each(topic, func(partition int32, d *deletion) {
			answer.Partitions = append(answer.Partitions, d.answer(partition, unrecorded))
		})
		a.Topics = append(a.Topics, answer)
	}
}

func (d *deletion) rises() bool { return d.err == nil && d.move.Stream != 0 }

func (d *deletion) answer(partition int32, unrecorded error) kmsg.DeleteRecordsResponseTopicPartition {
	err := d.err
	if d.rises() {
		err = unrecorded
	}
	if err != nil {
		return kmsg.DeleteRecordsResponseTopicPartition{Partition: partition, LowWatermark: noOffset, ErrorCode: codeOf(err, notLeaderOrFollower)}
	}
	return kmsg.DeleteRecordsResponseTopicPartition{Partition: partition, LowWatermark: int64(d.start)}
}

// recordDeletion tells a change that has not happened, which clients repeat, from one that still may.
func (h *handlers) recordDeletion(command *catalog.DeleteKafkaRecords) error {
	if command.Topics == nil {
		return nil
	}
	ctx, cancel := h.client.RequestContext()
	defer cancel()
	err := h.client.Directory().Change(ctx, command)
	switch _, refused := errors.AsType[*catalog.Refusal](err); {
	case err == nil:
		return nil
	case refused: // one of the topics has just been deleted, demoted or made compact
		return route.ErrUnavailable
	}
	return refuse(requestTimedOut, "the records may or may not be deleted: %v", err)
}

// planDeletion fills in d. It deletes nothing.
//
// Unlike `stream trim --all`, a deletion of all records leaves the newest unit. A standby is always a few records behind,
// and needs those if it takes over before it has their results.
func (h *handlers) planDeletion(leader *route.Target, d *deletion) error {
	stream := leader.Stream
	first, end, err := visibleRange(leader)
	if err != nil {
		return err
	}
	before := chunk.Offset(d.offset)
	switch {
	case d.offset == latest:
		before = end
	case d.offset < 0, before > max(end, stream.Gaps.End()):
		return errOutOfRange
	}
	before = min(before, end) // a group may commit the end of an offset gap that no record follows yet
	if tracking.Expired(first, before, stream.Gaps) == 0 {
		d.start = first
		return nil
	}
	last, err := h.chunkAt(stream, lastRecordBefore(before, stream.Gaps))
	if err != nil {
		return err
	}
	ctx, cancel := h.client.RequestContext()
	defer cancel()
	trim, err := h.config.PlanTrim(ctx, stream, before)
	if err != nil {
		return fmt.Errorf("%w: %w", route.ErrUnavailable, err)
	}
	d.start = before
	d.move = catalog.KafkaStartMove{Stream: stream.Incarnation, Start: catalog.Trim{Before: before, Newest: last.Timestamp}, Trim: trim}
	return nil
}

// lastRecordBefore steps back over offset gaps. The caller knows that there is such a record.
func lastRecordBefore(offset chunk.Offset, gaps chunk.Holes) chunk.Offset {
	for _, gap := range slices.Backward(gaps) {
		if gap.From < offset && offset <= gap.To {
			offset = gap.From
		}
	}
	return offset - 1
}
