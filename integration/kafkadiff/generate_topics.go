package kafkadiff

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// partitionsMax is the most partitions that a program gives a topic.
	partitionsMax = 8
	// plainCreationMax is the last version of CreateTopics whose answer does not list all configs.
	plainCreationMax = 4
)

type topicModel struct {
	name       string
	partitions []*partitionModel
}

type partitionModel struct {
	topic     string
	number    int32
	start     int64 // above 0 after a DeleteRecords
	end       int64
	producers []*producerModel
	// hasDeletions is set once a DeleteRecords has named it, even if that has failed.
	hasDeletions bool
}

// ordinaryTopics get no request at which the brokers' logs may part.
func (g *generator) ordinaryTopics() []*topicModel { return g.topics[:2] }

func (g *generator) oddTopic() *topicModel { return g.topics[2] }

func (g *generator) partition() *partitionModel {
	return pick(g, pick(g, g.ordinaryTopics()...).partitions...)
}

// missingTopic returns a name that no topic has, and perhaps can't have.
func (g *generator) missingTopic() string {
	return mostly(g, 3, g.name("missing"), "", g.name("no name"), g.name("é"), g.padded(250), "..")
}

// somePartitions returns one to four different partitions, grouped by topic. Some may not exist.
func (g *generator) somePartitions() (byTopic [][]*partitionModel) {
	for _, i := range g.Perm(2)[:1+g.IntN(2)] {
		t := g.topics[i]
		var list []*partitionModel
		for _, j := range g.Perm(len(t.partitions))[:1+g.IntN(min(2, len(t.partitions)))] {
			list = append(list, t.partitions[j])
		}
		if g.oneIn(12) {
			list = append(list, &partitionModel{topic: t.name, number: pick(g, -1, int32(len(t.partitions)), 1<<31-1)})
		}
		byTopic = append(byTopic, list)
	}
	if g.oneIn(10) {
		byTopic = append(byTopic, []*partitionModel{{topic: g.missingTopic()}})
	}
	return byTopic
}

func (g *generator) topicName() string {
	return mostly(g, 4, pick(g, g.topics...).name, g.missingTopic())
}

func (g *generator) newTopic(name string, partitions int32) *kmsg.CreateTopicsRequest {
	t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: 1, Configs: g.someOrdinaryConfigs()}
	return &kmsg.CreateTopicsRequest{Version: g.version(kmsg.CreateTopics), Topics: []kmsg.CreateTopicsRequestTopic{t}, TimeoutMillis: timeoutMillis}
}

func (g *generator) createTopic(t *topicModel) {
	count := int32(1 + g.IntN(3))
	if t.name == g.name("odd") {
		count = partitionsMax
	}
	t.partitions = nil
	for number := range count {
		t.partitions = append(t.partitions, &partitionModel{topic: t.name, number: number})
	}
	q := g.newTopic(t.name, count)
	q.Version = min(q.Version, plainCreationMax)
	g.add(q)
	g.readTopicBack(t.name)
}

func (g *generator) readTopicBack(name string, declared ...configValue) {
	g.add(&kmsg.MetadataRequest{Version: g.version(kmsg.Metadata), Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}})
	g.readConfigsBack(name, declared...)
}

func (g *generator) createOddTopic() {
	q := g.newTopic(g.scratchName(), 1)
	t := &q.Topics[0]
	step := Step{request: q}
	oddConfig := variation{"an odd config", func() { t.Configs = []configValue{g.oddConfig()} }}
	g.vary(&step, 1, []variation{
		oddConfig, oddConfig, oddConfig, oddConfig, oddConfig, oddConfig,
		{"a config twice", func() {
			t.Configs = []configValue{config("retention.ms", "60000"), config("retention.ms", pick(g, "120000", "-1"))}
		}},
		{"an existing name", func() { t.Topic = pick(g, g.topics...).name }},
		{"an illegal name", func() { t.Topic = pick(g, "", ".", "..", t.Topic+" x", t.Topic+"/x", t.Topic+"é", g.padded(250)) }},
		{"the longest name", func() { t.Topic = g.padded(249) }},
		{"a partition's name", func() { t.Topic = g.topics[0].name + "-0" }},
		{"a name with an underscore", func() { t.Topic = fmt.Sprintf("p%d_a", g.program.Seed) }},
		{"an odd count", func() { t.NumPartitions = pick[int32](g, -1, 0, -2) }},
		{"an odd factor", func() { t.ReplicationFactor = pick[int16](g, -1, 0, -2, 2) }},
		{"a placement", func() {
			t.NumPartitions = -1
			t.ReplicationFactor = -1
			t.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{pick[int32](g, theBroker, 77)}}}
		}},
		{"a name twice", func() {
			q.Topics = append(q.Topics, kmsg.CreateTopicsRequestTopic{Topic: t.Topic, NumPartitions: 2, ReplicationFactor: 1})
		}},
		{"beside a refused one", func() {
			q.Topics = append(q.Topics, kmsg.CreateTopicsRequestTopic{Topic: g.scratchName(), ReplicationFactor: 1})
		}},
	})
	q.ValidateOnly = q.Version >= 1 && g.oneIn(5)
	g.addStep(step)
	g.readTopicBack(q.Topics[0].Topic, q.Topics[0].Configs...)
}

func (g *generator) deleteTopics() {
	q := &kmsg.DeleteTopicsRequest{Version: g.version(kmsg.DeleteTopics), TimeoutMillis: timeoutMillis}
	switch g.IntN(4) {
	case 0:
		q.TopicNames = []string{pick(g, g.missingTopic(), g.topics[0].name+"-0")}
		g.add(q)
	case 1:
		name := g.scratchName()
		g.add(g.newTopic(name, 1))
		q.TopicNames = []string{name, pick(g, name, g.missingTopic())}
		g.add(q)
		g.readTopicBack(name)
	default:
		g.createAgain(q, pick(g, g.topics...))
	}
}

// createAgain shows whether a deleted topic leaves records, offsets or sequences behind. The lasting groups leave first,
// because Millrace removes the members that hold its partitions. A group of its own shows that.
func (g *generator) createAgain(q *kmsg.DeleteTopicsRequest, t *topicModel) {
	for _, group := range g.groups {
		g.empty(group)
	}
	running := &groupModel{name: g.scratchName(), assignor: "range"}
	join, _ := g.newJoin(running, g.addMember(running))
	g.addStep(join)
	q.TopicNames = []string{t.name}
	g.add(q)
	g.readTopicBack(t.name)
	g.createTopic(t)
	heartbeat := Step{member: join.member, request: &kmsg.HeartbeatRequest{Version: g.version(kmsg.Heartbeat), Group: running.name}}
	if t != g.oddTopic() {
		heartbeat.note = "its topic is new"
	}
	g.addStep(heartbeat)
	g.empty(running)
	g.readBack(t.partitions[0], 0)
	g.readOffsetsBack(pick(g, g.groups...).name, [][]*partitionModel{t.partitions})
}

func (g *generator) metadata() {
	q := &kmsg.MetadataRequest{
		Version: g.version(kmsg.Metadata), AllowAutoTopicCreation: g.oneIn(2),
		IncludeClusterAuthorizedOperations: g.oneIn(8), IncludeTopicAuthorizedOperations: g.oneIn(8),
	}
	if !g.oneIn(4) { // null means all topics
		q.Topics = []kmsg.MetadataRequestTopic{}
		for range g.IntN(4) {
			q.Topics = append(q.Topics, kmsg.MetadataRequestTopic{Topic: new(mostly(g, 12, g.topicName(), g.topics[0].name+"-0"))})
		}
	}
	step := Step{request: q}
	if q.Version == 10 || q.Version == 11 { // they have the field, but no broker serves it
		g.vary(&step, 4, []variation{{"by id", func() { q.Topics = []kmsg.MetadataRequestTopic{{TopicID: unknownTopicID}} }}})
	}
	g.addStep(step)
}

// alterReassignments moves nothing, because the cluster has one broker.
func (g *generator) alterReassignments() {
	replicas := pick(g, []int32{theBroker}, []int32{77}, nil)
	g.add(&kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: timeoutMillis, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{
		{Topic: g.topicName(), Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: replicas}}},
	}})
}

func (g *generator) listReassignments() {
	topics := pick(g, nil, []kmsg.ListPartitionReassignmentsRequestTopic{{Topic: g.topicName(), Partitions: []int32{0}}})
	g.add(&kmsg.ListPartitionReassignmentsRequest{TimeoutMillis: timeoutMillis, Topics: topics})
}
