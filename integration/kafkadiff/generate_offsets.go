package kafkadiff

import (
	"math"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// instancesSince is the first version with a static member's instance id. Such a member uses no earlier one.
var instancesSince = map[kmsg.Key]int16{kmsg.JoinGroup: 5, kmsg.SyncGroup: 3, kmsg.Heartbeat: 3, kmsg.LeaveGroup: 3, kmsg.OffsetCommit: 7}

// oddGroupID returns an id that Millrace may be unable to store.
func (g *generator) oddGroupID() string {
	return pick(g, "", g.padded(255), g.padded(256), g.scratchName()+" é/\t", g.scratchName()+"\x00")
}

func (g *generator) groupID() string {
	return mostly(g, 5, pick(g, g.groups...).name, g.name("missing"), g.name("missing"), g.oddGroupID())
}

func (g *generator) commit() {
	group := pick(g, g.groups...)
	q := &kmsg.OffsetCommitRequest{Group: group.name, Generation: -1, RetentionTimeMillis: mostly[int64](g, 4, -1, 86_400_000)}
	step := Step{request: q}
	byTopic := g.somePartitions()
	switch {
	case g.oneIn(5): // as a tool that copies offsets does
		q.Group = mostly(g, 3, g.scratchName(), g.oddGroupID())
	case g.oneIn(5):
		step.member, q.Generation = g.oddSender(group)
		byTopic = [][]*partitionModel{{g.partition()}}
	case len(group.members) > 0 && !g.oneIn(6):
		step.member = mostly(g, 10, holder, nonHolder)
		q.Generation = 0
		byTopic = [][]*partitionModel{{g.partition()}}
		if g.oneIn(10) {
			byTopic = append(byTopic, []*partitionModel{{topic: g.name("missing")}})
		}
	}
	q.Version = g.versionFor(kmsg.OffsetCommit, group)
	for _, list := range byTopic {
		t := kmsg.OffsetCommitRequestTopic{Topic: list[0].topic}
		for _, p := range list {
			t.Partitions = append(t.Partitions, kmsg.OffsetCommitRequestTopicPartition{
				Partition: p.number, Timestamp: -1, LeaderEpoch: mostly[int32](g, 8, -1, 0),
				Offset:   mostly(g, 3, g.Int64N(p.end+1), 0, 1, p.end, p.end+10, latest, latest, earliest, -3, math.MaxInt64),
				Metadata: mostly(g, 5, new(""), nil, nil, new("note"), new(strings.Repeat("m", 4097))),
			})
		}
		q.Topics = append(q.Topics, t)
	}
	g.vary(&step, 15, []variation{
		{"a generation without a member", func() {
			step.member = ""
			q.Generation = pick[int32](g, 0, 1, 1)
		}},
		{"a partition twice", func() {
			t := &q.Topics[0]
			t.Partitions = append(t.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: t.Partitions[0].Partition, Offset: 3, Timestamp: -1, LeaderEpoch: -1})
		}},
	})
	g.addStep(step)
	g.listEnds(q)
	g.readOffsetsBack(q.Group, byTopic)
}

// listEnds follows a commit of -1, as a consumer without an offset asks for the end.
func (g *generator) listEnds(commit *kmsg.OffsetCommitRequest) {
	q := &kmsg.ListOffsetsRequest{ReplicaID: -1}
	for _, t := range commit.Topics {
		for _, p := range t.Partitions {
			if p.Offset == latest {
				end := kmsg.ListOffsetsRequestTopicPartition{Partition: p.Partition, CurrentLeaderEpoch: -1, Timestamp: latest}
				q.Topics = append(q.Topics, kmsg.ListOffsetsRequestTopic{Topic: t.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{end}})
			}
		}
	}
	if q.Topics != nil {
		q.Version = g.version(kmsg.ListOffsets)
		g.add(q)
	}
}

func (g *generator) readOffsetsBack(group string, byTopic [][]*partitionModel) {
	g.add(&kmsg.OffsetFetchRequest{Version: g.version(kmsg.OffsetFetch), Group: group, RequireStable: g.oneIn(2), Topics: askedOffsets(byTopic)})
}

func askedOffsets(byTopic [][]*partitionModel) []kmsg.OffsetFetchRequestTopic {
	topics := []kmsg.OffsetFetchRequestTopic{} // nil would ask for all
	for _, list := range byTopic {
		t := kmsg.OffsetFetchRequestTopic{Topic: list[0].topic}
		for _, p := range list {
			t.Partitions = append(t.Partitions, p.number)
		}
		topics = append(topics, t)
	}
	return topics
}

func (g *generator) fetchOffsets() {
	if g.oneIn(3) { // null means all topics
		g.add(&kmsg.OffsetFetchRequest{Version: g.versionFrom(kmsg.OffsetFetch, 2), Group: g.groupID()})
		return
	}
	byTopic := g.somePartitions()
	g.readOffsetsBack(g.groupID(), mostly(g, 5, byTopic, nil, append(byTopic, byTopic[0])))
}

// findCoordinator asks for that of a group, of a transaction or of an unknown kind.
func (g *generator) findCoordinator() {
	g.add(&kmsg.FindCoordinatorRequest{Version: g.version(kmsg.FindCoordinator), CoordinatorKey: g.groupID(), CoordinatorType: mostly[int8](g, 4, 0, 1, 9)})
}
