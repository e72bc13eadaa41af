package kafkadiff

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/kafkaforms"
)

// This file has the requests that name several groups, or a topic's id.

// twoGroups returns different ones.
func (g *generator) twoGroups() []string {
	return []string{g.groups[0].name, pick(g, g.groups[1].name, g.groups[1].name, g.name("missing"), g.padded(256))}
}

func (g *generator) fetchOffsetsOfGroups() {
	q := &kmsg.OffsetFetchRequest{Version: g.versionFrom(kmsg.OffsetFetch, 8)}
	for _, group := range g.twoGroups() {
		q.Groups = append(q.Groups, kafkaforms.Group(group, pick(g, nil, askedOffsets(g.somePartitions()))))
	}
	g.add(q)
}

func (g *generator) findCoordinators() {
	g.add(&kmsg.FindCoordinatorRequest{
		Version: g.versionFrom(kmsg.FindCoordinator, 4), CoordinatorKeys: g.twoGroups(), CoordinatorType: mostly[int8](g, 4, 0, 1),
	})
}

// theTopicID stands for the id of the topic that is named beside it. The request then has no name, or Java's empty one.
var theTopicID = [16]byte{0xff}

// unknownTopicID is no topic's.
var unknownTopicID = [16]byte{1}

func (g *generator) metadataByID() {
	q := &kmsg.MetadataRequest{Version: g.versionFrom(kmsg.Metadata, 12), AllowAutoTopicCreation: true}
	for range 1 + g.IntN(3) {
		q.Topics = append(q.Topics, mostly(g, 3,
			kmsg.MetadataRequestTopic{Topic: &pick(g, g.topics...).name, TopicID: theTopicID},
			kmsg.MetadataRequestTopic{Topic: pick(g, nil, new("")), TopicID: unknownTopicID}))
	}
	g.add(q)
}

func (g *generator) deleteTopicByID() {
	name := g.scratchName()
	g.add(g.newTopic(name, 1))
	t := pick(g, kmsg.DeleteTopicsRequestTopic{Topic: &name, TopicID: theTopicID}, kmsg.DeleteTopicsRequestTopic{TopicID: unknownTopicID}, kmsg.DeleteTopicsRequestTopic{})
	g.addStep(Step{note: "by id", request: &kmsg.DeleteTopicsRequest{
		Version: g.versionFrom(kmsg.DeleteTopics, 6), Topics: []kmsg.DeleteTopicsRequestTopic{t}, TimeoutMillis: timeoutMillis,
	}})
}

func (g *generator) describeCluster() {
	version := g.version(kmsg.DescribeCluster)
	if g.program.NeedsKafka3 { // it lacks version 2
		version = min(version, 1)
	}
	g.add(&kmsg.DescribeClusterRequest{
		Version: version, EndpointType: mostly[int8](g, 4, 1, 2, 7), IncludeClusterAuthorizedOperations: g.oneIn(4), IncludeFencedBrokers: g.oneIn(2),
	})
}
