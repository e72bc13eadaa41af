package kafka

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// This file has OffsetDelete, and the steps that DeleteGroups shares with it. Both calls check all partitions before they
// delete the first offset. So only a failure in the middle leaves a group half deleted, and its code asks for a retry.

// deletionTimeout ends a large deletion before Java's clients give up on the answer. Their retry deletes the rest.
const deletionTimeout = 20 * time.Second

var (
	errNoGroup    = refuse(groupIDNotFound, "the group has no stored offset")
	errSubscribed = refuse(groupSubscribedToTopic, "the group reads this topic")
)

// positions are what one group has stored, by stream.
type positions = map[chunk.Incarnation]tracking.Position

func (h *handlers) offsetDelete(q *kmsg.OffsetDeleteRequest, a *kmsg.OffsetDeleteResponse) {
	refused, err := h.deleteOffsets(q)
	if a.ErrorCode = codeOf(err, coordinatorLoadInProgress); err != nil {
		return
	}
	for _, t := range q.Topics {
		answer := kmsg.OffsetDeleteResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			code := codeOf(refused[topicPartition{topic: t.Topic, partition: p.Partition}], coordinatorLoadInProgress)
			answer.Partitions = append(answer.Partitions, kmsg.OffsetDeleteResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
		}
		a.Topics = append(a.Topics, answer)
	}
}

// deleteOffsets returns the refusals of single partitions, or one of the whole request. As on Kafka, a running group
// may lose its offsets in the topics that it no longer reads.
func (h *handlers) deleteOffsets(q *kmsg.OffsetDeleteRequest) (refused map[topicPartition]error, _ error) {
	if err := h.checkDeleter(kmsg.OffsetDelete); err != nil {
		return nil, err
	}
	if err := checkGroupID(q.Group); err != nil {
		return nil, err
	}
	if err := h.checkMayDelete(q.Group); err != nil {
		return nil, err
	}
	if hasOtherThanConsumers(h.client.Directory().View(), h.client.VHost(), q.Group) {
		return nil, errGroupInUse
	}
	asked, refused := h.partitionsToDelete(q)
	busy, err := h.topicsInUse(q.Group, asked)
	if err != nil {
		return nil, err
	}
	leaders := &leaders{client: h.client}
	for at, stream := range asked {
		if busy[at.topic] {
			refused[at] = errSubscribed
		} else if err := h.checkOffsetDeletable(leaders, stream, q.Group); isFinal(err) {
			refused[at] = err
		} else if err != nil {
			return nil, err
		}
	}
	maps.DeleteFunc(asked, func(at topicPartition, _ *catalog.Stream) bool { return refused[at] != nil })
	stored, err := h.storedPositions(leaders, slices.Collect(maps.Values(asked)), []string{q.Group})
	if err != nil {
		return nil, err
	}
	if len(stored) > 0 {
		return refused, h.deletePositions(stored)[q.Group]
	}
	for _, err := range refused {
		if !errors.Is(err, errUnknownTopic) { // errNoGroup would hide the reason, and the group may exist where the user can't look
			return refused, nil
		}
	}
	return refused, h.checkGroupExists(leaders, q.Group)
}

// checkDeleter checks the user's tag, and then catches up, so that the view has every member and partition.
func (h *handlers) checkDeleter(call kmsg.Key) error {
	if err := h.checkAlter(call, groupAuthorizationFailed); err != nil {
		return err
	}
	return h.client.CatchUp()
}

// checkMayDelete follows checkDeleter.
func (h *handlers) checkMayDelete(group string) error {
	err := h.checkMayUse(group)
	if err != nil {
		h.client.Warn(err, "group", group) // the answers have only a code
	}
	return err
}

func (h *handlers) partitionsToDelete(q *kmsg.OffsetDeleteRequest) (readable map[topicPartition]*catalog.Stream, refused map[topicPartition]error) {
	readable = map[topicPartition]*catalog.Stream{}
	refused = map[topicPartition]error{}
	for _, t := range q.Topics {
		for _, p := range t.Partitions {
			at := topicPartition{topic: t.Topic, partition: p.Partition}
			if stream, err := h.topics.toRead(at); err != nil {
				refused[at] = err
			} else {
				readable[at] = stream
			}
		}
	}
	return readable, refused
}

// topicsInUse returns the partitions' topics of which a member or another consumer of the group's name reads any partition.
func (h *handlers) topicsInUse(group string, partitions map[topicPartition]*catalog.Stream) (map[string]bool, error) {
	view := h.client.Directory().View()
	var subscribed []string // sorted
	if g, runs := view.KafkaGroup(h.client.VHost(), group); runs {
		subscribed = g.Topics()
	}
	busy := map[string]bool{}
	var others []string
	for at := range partitions {
		if _, seen := busy[at.topic]; !seen {
			if _, busy[at.topic] = slices.BinarySearch(subscribed, at.topic); !busy[at.topic] {
				others = append(others, at.topic)
			}
		}
	}
	ctx, cancel := h.client.RequestContext()
	defer cancel()
	connected, err := h.config.Connected(ctx, h.readableStreams(view, others), []string{group})
	if err != nil {
		return nil, err
	}
	isRead := map[string]bool{}
	for _, stream := range connected[group] {
		isRead[stream] = true
	}
	for _, name := range others {
		busy[name] = slices.ContainsFunc(view.KafkaTopic(h.client.VHost(), name).Streams, func(stream string) bool {
			_, hasMembers := view.Group(h.client.VHost(), stream, group) // another topic may have the same stream
			return hasMembers || isRead[stream]
		})
	}
	return busy, nil
}

// readableStreams returns the partitions of some topics that the user may read, each stream once.
func (h *handlers) readableStreams(view *catalog.State, topics []string) (list []*catalog.Stream) {
	seen := map[string]bool{}
	for _, topic := range topics {
		for _, name := range view.KafkaTopic(h.client.VHost(), topic).Streams {
			if stream, exists := view.Stream(h.client.VHost(), name); exists && !seen[name] && h.client.May(catalog.Read, name) {
				seen[name] = true
				list = append(list, stream)
			}
		}
	}
	return list
}

// checkOffsetDeletable refuses what a commit or `tracking delete` refuses.
func (h *handlers) checkOffsetDeletable(leaders *leaders, stream *catalog.Stream, group string) error {
	switch {
	case stream.Restoring():
		err := refuse(policyViolation, "%q is being restored, so its offsets can't be deleted", stream.Name)
		h.client.Warn(err, "group", group)
		return err
	case !stream.Mirrored():
		return nil
	}
	return leaders.ask(stream, func(leader *route.Target) error { return h.checkStandby(leader, group) })
}

// isFinal reports whether an error is one that a retry won't overcome.
func isFinal(err error) bool {
	return err != nil && codeOf(err, coordinatorLoadInProgress) != coordinatorLoadInProgress
}

// checkGroupExists agrees with DescribeGroups.
func (h *handlers) checkGroupExists(leaders *leaders, group string) error {
	view := h.client.Directory().View()
	if _, runs := h.runningGroup(view, h.readableTopics(view), group); runs {
		return nil
	}
	stored, err := h.storedPositions(leaders, h.readableStreams(view, h.topics.all()), []string{group})
	if err == nil && len(stored) == 0 {
		return errNoGroup
	}
	return err
}

// storedPositions returns what each group has stored in the streams. It first confirms their leaders, because a
// deposed one may lack a group's offset, which would then outlast the group's deletion.
func (h *handlers) storedPositions(leaders *leaders, streams []*catalog.Stream, groups []string) (stored map[string]positions, _ error) {
	failures := make([]error, len(streams))
	tasks := make([]func(), len(streams))
	for i, stream := range streams {
		tasks[i] = func() {
			if err := leaders.ask(stream, (*route.Target).Confirm); err != nil && len(h.present(streams[i:i+1])) > 0 {
				failures[i] = fmt.Errorf("%w: %s", route.ErrUnavailable, err.Error()) // not wrapped, because its code might be final
			}
		}
	}
	runAll(tasks)
	if err := cmp.Or(failures...); err != nil {
		return nil, err
	}
	return h.unconfirmedPositions(leaders, streams, groups)
}

func (h *handlers) unconfirmedPositions(leaders *leaders, streams []*catalog.Stream, groups []string) (stored map[string]positions, _ error) {
	err := leaders.retry(func() (err error) {
		ctx, cancel := h.client.RequestContext()
		defer cancel()
		stored, err = h.config.Positions(ctx, h.present(streams), groups)
		if errors.Is(err, catalog.ErrLimit) {
			h.client.Warn(err) // the answers have only a code
		} else if err != nil {
			err = fmt.Errorf("%w: %w", route.ErrUnavailable, err)
		}
		return err
	})
	return stored, err
}

// present returns the streams that still exist, with their present leaders.
func (h *handlers) present(streams []*catalog.Stream) (list []*catalog.Stream) {
	view := h.client.Directory().View()
	for _, s := range streams {
		if now, exists := view.Incarnation(s.Incarnation); exists {
			list = append(list, now)
		}
	}
	return list
}

// deletePositions returns an error for each group that may have some of them left.
func (h *handlers) deletePositions(stored map[string]positions) map[string]error {
	ctx, cancel := h.longContext(deletionTimeout)
	defer cancel()
	failures := h.config.DeleteOffsets(ctx, stored)
	for group, err := range failures {
		h.client.Warn(fmt.Errorf("the deletion of a group's offsets has not finished: %w", err), "group", group)
	}
	return failures
}
