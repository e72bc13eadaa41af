package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// These stand for a partition's ends in place of a time. KafkaJS commits them in place of an offset too.
const (
	latest   = -1
	earliest = -2
)

// highestTime stands for the record with the highest timestamp, from version 7 of ListOffsets on.
const highestTime = -3

// noOffset is the answer for a group without a stored offset, and for a time after the last record.
const noOffset = -1

func (h *handlers) listOffsets(q *kmsg.ListOffsetsRequest, a *kmsg.ListOffsetsResponse) {
	leaders := &leaders{client: h.client}
	var tasks []func()
	for _, t := range q.Topics {
		answers := make([]kmsg.ListOffsetsResponseTopicPartition, len(t.Partitions))
		a.Topics = append(a.Topics, kmsg.ListOffsetsResponseTopic{Topic: t.Topic, Partitions: answers})
		for i, asked := range t.Partitions {
			p := &answers[i]
			*p = kmsg.ListOffsetsResponseTopicPartition{Partition: asked.Partition, Offset: noOffset, Timestamp: -1, LeaderEpoch: -1}
			stream, err := h.topics.toRead(topicPartition{topic: t.Topic, partition: asked.Partition})
			if err == nil {
				err = checkListedTime(asked.Timestamp, q.Version)
			}
			if nearEnd := asked.Timestamp == latest || asked.Timestamp == highestTime; err == nil && nearEnd && h.hidesEnd(stream) {
				h.refusedForSite = true
				h.client.Warn(errSwitched, "stream", stream.Name, "call", "ListOffsets")
				err = errSwitched
			}
			p.ErrorCode = codeOf(err, notLeaderOrFollower)
			timestamp := asked.Timestamp
			if err != nil || h.findAtOnce(stream, timestamp, p) {
				continue
			}
			tasks = append(tasks, func() {
				err := leaders.ask(stream, func(leader *route.Target) error { return h.findOffset(leader, timestamp, p) })
				p.ErrorCode = codeOf(err, notLeaderOrFollower)
			})
		}
	}
	runAll(tasks)
}

func checkListedTime(timestamp int64, version int16) error {
	lowest := int64(earliest)
	if version >= 7 {
		lowest = highestTime
	}
	if timestamp < lowest {
		return refuse(unsupportedVersion, "the time %d needs a later version of ListOffsets", timestamp)
	}
	return nil
}

// findAtOnce fills in p if that needs no waiting. A goroutine would cost several times as much as the answer.
func (h *handlers) findAtOnce(stream *catalog.Stream, timestamp int64, p *kmsg.ListOffsetsResponseTopicPartition) (found bool) {
	if timestamp != latest {
		return false
	}
	end, found := h.client.Streams().Router.ConfirmedEndAtOnce(stream)
	if found {
		p.Offset = int64(end)
	}
	return found
}

// findOffset fills in p, unless it fails.
func (h *handlers) findOffset(leader *route.Target, timestamp int64, p *kmsg.ListOffsetsResponseTopicPartition) error {
	if timestamp == latest {
		end, err := leader.ConfirmedEnd()
		if err == nil {
			p.Offset = int64(end)
		}
		return err
	}
	first, end, err := visibleRange(leader)
	if err != nil {
		return err
	}
	if timestamp == earliest {
		p.Offset = int64(first)
		return nil
	}
	q := segstore.TimeQuery{From: first, Until: end, Time: chunk.Timestamp(timestamp)}
	if timestamp == highestTime {
		q.Time = segstore.AtHighestTime
	}
	record, found, err := search(h.client, leader, q)
	if found && err == nil {
		p.Offset = int64(record.Offset)
		p.Timestamp = int64(record.Time)
	}
	return err
}

// chunkAt is readHeader for a call's handler.
func (h *handlers) chunkAt(stream *catalog.Stream, offset chunk.Offset) (chunk.Header, error) {
	return readHeader(h.client, stream, offset)
}
