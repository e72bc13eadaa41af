package whole

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file checks the part of K14 that concerns the calls which change topics.

func (c *trialConn) configsOf(topic string, names ...string) (map[string]string, error) {
	q := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: names}}}
	a := exchange[*kmsg.DescribeConfigsResponse](c, q)
	c.check(len(a.Resources) == 1 && a.Resources[0].ResourceName == topic, "the configs of %s are %+v", topic, a.Resources)
	configs := map[string]string{}
	for _, config := range a.Resources[0].Configs {
		if config.Value != nil {
			configs[config.Name] = *config.Value
		}
	}
	return configs, kerr.ErrorForCode(a.Resources[0].ErrorCode)
}

func (c *trialConn) growTopic(topic string, count int32) error {
	a := exchange[*kmsg.CreatePartitionsResponse](c, &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: count}}})
	c.check(len(a.Topics) == 1, "CreatePartitions is answered with %+v", a.Topics)
	return kerr.ErrorForCode(a.Topics[0].ErrorCode)
}

// expectLimits checks what is in force on a topic's last partition, and what DescribeConfigs says. -1 is no limit.
func (c *trialConn) expectLimits(topic string, partitions int, seconds, bytes int64) {
	arguments := c.stream(partitionName(topic, partitions-1)).InForce()
	age, hasAge := arguments.MaxAgeSeconds()
	length, hasLength := arguments.MaxLength()
	if !hasAge {
		age = -1
	}
	if !hasLength {
		length = -1
	}
	c.check(age == seconds && length == bytes, "%s keeps %d s and %d bytes, not %d and %d", topic, age, length, seconds, bytes)
	c.eachVersion(kmsg.DescribeConfigs, func(int16) {
		got, err := c.configsOf(topic)
		millis, _ := strconv.ParseInt(got["retention.ms"], 10, 64) // as it was written
		hasLimits := min(millis, (millis+999)/1000) == seconds && got["retention.bytes"] == fmt.Sprint(bytes)
		c.check(err == nil && hasLimits && got["cleanup.policy"] == "delete" && got["min.insync.replicas"] == "2", "the configs of %s are %v and %v", topic, got, err)
	})
}

func (t *callTrial) topicCreation() {
	c := t.connect()
	c.newTopic("limited", 3, "retention.ms=86400001", "retention.bytes=5000000000", "segment.bytes=2000000", "cleanup.policy=delete", "min.insync.replicas=2")
	c.expectLimits("limited", 3, 86401, 5_000_000_000)
	configs, _ := c.configsOf("limited", "segment.bytes")
	t.check(t.stream("limited-2").InForce().SegmentSize() == 2_000_000 && len(configs) == 1 && configs["segment.bytes"] == "2000000", "segment.bytes is not in force, or reads back as %v", configs)
	c.newTopic("endless", 1, "retention.ms=5000", "retention.ms=-1", "retention.bytes=-1")
	c.expectLimits("endless", 1, -1, -1)
	c.newTopic("forever", 1, "retention.ms=9223372036854775807")
	_, hasAge := t.stream("forever-0").InForce().MaxAgeSeconds()
	t.check(!hasAge, "the highest retention.ms sets a limit")
	t.expect("a topic with the defaults", c.createTopic(topicToCreate("default", -1), false), nil)
	c.expectLimits("default", 1, -1, -1)
	for name, factor := range map[string]int{"few": 1, "all": len(t.seeds)} {
		topic := topicToCreate(name, 1)
		topic.ReplicationFactor = int16(factor)
		t.expect("a topic with a replication factor", c.createTopic(topic, false), nil)
		copies := t.stream(name + "-0").InForce().Copies()
		t.check(copies == max(factor, 3), "the replication factor %d gives %d replicas", factor, copies)
	}
	t.refusedCreations(c)
	c.eachVersion(kmsg.CreatePartitions, func(int16) { t.expectRefusal("CreatePartitions", c.growTopic("limited", 5)) })
	t.expect("CreatePartitions for fewer", c.growTopic("limited", 2), kerr.InvalidPartitions)
	moves := []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: "limited", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{1}}}}}
	moved := exchange[*kmsg.AlterPartitionAssignmentsResponse](c, &kmsg.AlterPartitionAssignmentsRequest{Topics: moves})
	t.expect("a reassignment", kerr.ErrorForCode(moved.ErrorCode), kerr.InvalidReplicationFactor)
	t.connect().expectTopics(map[string]int{"limited": 3, "endless": 1, "forever": 1, "default": 1, "few": 1, "all": 1, "taken-1": 1})
	c.expectLimits("limited", 3, 86401, 5_000_000_000)
}

func (t *callTrial) refusedCreations(c *trialConn) {
	c.newStream("taken-1", "")
	crowded := topicToCreate("refused", 1)
	crowded.ReplicationFactor = int16(len(t.seeds) + 1)
	for _, validateOnly := range []bool{false, true} {
		refuse := func(topic kmsg.CreateTopicsRequestTopic, want error) {
			t.expect(fmt.Sprintf("the creation of %.20s with %d partitions and %d configs", topic.Topic, topic.NumPartitions, len(topic.Configs)), c.createTopic(topic, validateOnly), want)
		}
		refuse(topicToCreate("limited", 3), kerr.TopicAlreadyExists)
		refuse(topicToCreate("taken-1", 1), kerr.TopicAlreadyExists)
		refuse(topicToCreate("refused", 0), kerr.InvalidPartitions)
		refuse(crowded, kerr.InvalidReplicationFactor)
		for _, name := range []string{"limited-1", "no spaces", "..", strings.Repeat("n", 250)} {
			refuse(topicToCreate(name, 1), kerr.InvalidTopicException)
		}
		for _, config := range []string{"cleanup.policy=purge", "max.compaction.lag.ms=0", "min.insync.replicas=3", "retention.ms=soon", "no.such.config=1"} {
			refuse(topicToCreate("refused", 1, config), kerr.InvalidConfig)
		}
		t.expectRefusal("a topic whose partition's name is taken", c.createTopic(topicToCreate("taken", 2), validateOnly))
	}
	t.expect("a validation", c.createTopic(topicToCreate("validated", 2), true), nil)
	_, err := c.configsOf("validated")
	t.expect("the configs of a missing topic", err, kerr.UnknownTopicOrPartition)
}

func (t *callTrial) topicDeletion() {
	c := t.connect()
	kept := c.newTopic("kept", 2)
	c.write(kept[1], anySamples(3))
	own := c.newStream("own", "")
	c.write(own, anySamples(3))
	for _, line := range []string{"exchange create fan", "exchange bind fan own --binding-key 0 --yes", "super create regions --binding-keys eu,us"} {
		t.operate("%s --vhost %s", line, t.vhost)
	}
	for _, name := range []string{"kept-1", "fan", "regions-eu"} {
		t.expectRefusal("the deletion of "+name, c.deleteTopic(name))
	}
	t.expect("the deletion of a missing topic", c.deleteTopic("missing"), kerr.UnknownTopicOrPartition)
	c.expectTopics(map[string]int{"kept": 2, "own": 1, "regions": 2})
	c.eachVersion(kmsg.DeleteTopics, func(version int16) {
		c.pinned[kmsg.CreateTopics] = min(version, servedVersions[kmsg.CreateTopics].newest)
		c.newTopic("brief", 2)
		t.expect("a deletion", c.deleteTopic("brief"), nil)
	})
	for _, name := range []string{"kept", "own"} {
		t.expect("a deletion", c.deleteTopic(name), nil)
		t.expect("Metadata for a deleted topic", c.topicError(name), kerr.UnknownTopicOrPartition)
	}
	c.expectTopics(map[string]int{"regions": 2})
	t.operate("super undelete kept --vhost %s", t.vhost)
	t.operate("stream undelete own --vhost %s", t.vhost)
	for _, log := range []*expectedLog{kept[1], own} {
		c.awaitLeaders(log)
		c.write(log, anySamples(1))
		c.expectLog(log, 0)
	}
}
