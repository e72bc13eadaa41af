package kafka

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

// logDir stands for the node's data directory. Its true path, like the disk's size, needs the tag monitoring elsewhere.
const logDir = "/millrace"

// describeLogDirs lists the readable partitions of this broker. As on Kafka, it leaves out unknown ones without an error.
func (h *handlers) describeLogDirs(q *kmsg.DescribeLogDirsRequest, a *kmsg.DescribeLogDirsResponse) {
	asked := map[string]map[int32]bool{}
	for _, t := range q.Topics {
		if asked[t.Topic] == nil {
			asked[t.Topic] = map[int32]bool{}
		}
		for _, partition := range t.Partitions {
			asked[t.Topic][partition] = true
		}
	}
	all := q.Topics == nil
	names := slices.Sorted(maps.Keys(asked))
	if all {
		names = h.topics.all()
	}
	view := h.client.Directory().View()
	brokers := h.brokers()
	var partitions []topicPartition
	var streams []*catalog.Stream
	for _, name := range names {
		for i, streamName := range view.KafkaTopic(h.client.VHost(), name).Streams {
			stream, exists := view.Stream(h.client.VHost(), streamName)
			if wanted := all || asked[name][int32(i)]; wanted && exists && h.isOnBroker(stream, brokers) && h.client.May(catalog.Read, streamName) {
				partitions = append(partitions, topicPartition{topic: name, partition: int32(i)})
				streams = append(streams, stream)
			}
		}
	}
	ctx, cancel := h.client.RequestContext()
	defer cancel()
	dir := kmsg.NewDescribeLogDirsResponseDir() // the disk's sizes are -1
	dir.Dir = logDir
	for i, size := range h.config.Sizes(ctx, streams) {
		if i == 0 || partitions[i].topic != partitions[i-1].topic {
			dir.Topics = append(dir.Topics, kmsg.DescribeLogDirsResponseDirTopic{Topic: partitions[i].topic})
		}
		t := &dir.Topics[len(dir.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: partitions[i].partition, Size: size})
	}
	a.Dirs = append(a.Dirs, dir)
}

// isOnBroker reports whether this node's broker has a replica of a stream. Nodes that share an address are one broker,
// which also answers for the nodes that are no broker now, because no tool could ask those.
func (h *handlers) isOnBroker(stream *catalog.Stream, brokers brokers) bool {
	self := h.client.Config().NodeName
	sharesAddress := brokers.self != nodeNumber(self)
	return slices.ContainsFunc(stream.Replicas, func(r catalog.Replica) bool {
		if !sharesAddress {
			return string(r.Node) == self
		}
		number, listed := brokers.numbers[string(r.Node)]
		return number == brokers.self || !listed
	})
}
