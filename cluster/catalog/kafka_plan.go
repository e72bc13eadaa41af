package catalog

import (
	"maps"
	"slices"
)

// rangeAssignor is the one that promises co-partitioning: the same partition of all topics goes to one member.
const rangeAssignor = "range"

// noMember stands where an index of kafkaPlan.ids could.
const noMember = -1

// kafkaPlan is what the groups of a KafkaGroup's partitions should have. It names members by their indexes.
type kafkaPlan struct {
	ids        []string // of the members, in their order; a led group has only ledEntryID
	index      map[string]int
	partitions []*partitionPlan // by topic and number, each stream once
	byStream   map[string]*partitionPlan
}

// partitionPlan is what the group of one partition should have.
type partitionPlan struct {
	stream      string
	sources     []kafkaSource // in the order of their topics
	subscribers *subscribers  // of all those
	partition   int           // Group.Partition, if the group must be created
	slot        int           // Group.Slot; see newKafkaPlan

	holder  int      // the member that may be reading the partition, or noMember
	target  MemberID // Group.Target
	members []int    // those that have an entry, in ascending order
}

// kafkaSource is a topic's partition that leads to a stream.
type kafkaSource struct {
	topic       string
	partition   int32
	subscribers *subscribers
}

// subscribers are the members that may read a partition. All partitions of a group usually share one value, so what
// follows from it is computed once.
type subscribers struct {
	members []int // in ascending order
	byID    []int // the same in the order of their IDs, once a target has needed that
}

func (s *subscribers) has(member int) bool {
	_, found := slices.BinarySearch(s.members, member)
	return found
}

// sourceFor returns the topic and partition by which a member knows the stream.
func (planned *partitionPlan) sourceFor(member int) (_ kafkaSource, subscribes bool) {
	for _, source := range planned.sources {
		if source.subscribers.has(member) {
			return source, true
		}
	}
	return kafkaSource{}, false
}

// newKafkaPlan gives each subscriber an entry, and sets no targets.
//
// Unless a group is sticky, a partition with n subscribers in the order of their IDs goes to
// number (slot-1) mod n. So the slots decide how the work is spread. With the members a and
// b, and the topics x, y and z:
//
//	partition                        x/0    y/0    y/1    y/2    z/0
//	slots run on across the topics   1: a   2: b   3: a   4: b   5: a
//	slots restart in each topic      1: a   1: a   2: b   3: a   1: a
//
// The first row is the default, because the second gives one member every topic that has a single
// partition. But only the second is co-partitioned, so it applies once any member uses the range
// assignor. A group with only one topic has no slots (0), and chooses as stream consumers do.
//
// Two topics can lead to one stream. A partition such as orders-eu belongs to the topic orders, and
// is also a topic of its own. Such a stream gets the subscribers of both, and its slot from the
// topic whose name sorts first.
func newKafkaPlan(g *KafkaGroup, topics *kafkaTopics) *kafkaPlan {
	plan := &kafkaPlan{index: make(map[string]int, len(g.Members)), byStream: map[string]*partitionPlan{}}
	byTopic := plan.listSubscribers(g)
	hasSlots := len(byTopic) > 1 && !g.IsLed()
	copartitioned := g.usesAssignor(rangeAssignor)
	for _, name := range slices.Sorted(maps.Keys(byTopic)) {
		topic := topics.find(g.VHost, name)
		for i, stream := range topic.Streams {
			source := kafkaSource{topic: name, partition: int32(i), subscribers: byTopic[name]}
			if shared := plan.byStream[stream]; shared != nil {
				shared.addSource(source)
				continue
			}
			next := &partitionPlan{stream: stream, partition: Plain, holder: noMember}
			next.addSource(source)
			if topic.Super {
				next.partition = i
			}
			switch {
			case !hasSlots:
			case copartitioned:
				next.slot = 1 + i
			default:
				next.slot = 1 + len(plan.partitions)
			}
			plan.partitions = append(plan.partitions, next)
			plan.byStream[stream] = next
		}
	}
	plan.markHolders(g, topics)
	return plan
}

func (planned *partitionPlan) addSource(source kafkaSource) {
	planned.sources = append(planned.sources, source)
	if planned.subscribers == nil {
		planned.subscribers = source.subscribers
	} else if planned.subscribers != source.subscribers {
		both := slices.Concat(planned.subscribers.members, source.subscribers.members)
		slices.Sort(both)
		planned.subscribers = &subscribers{members: slices.Compact(both)}
	}
	planned.members = planned.subscribers.members
}

func (g *KafkaGroup) usesAssignor(names ...string) bool {
	for i := range g.Members {
		if slices.Contains(names, g.Members[i].Assignor) {
			return true
		}
	}
	return false
}

// listSubscribers enters the members in the plan, and returns them by topic.
func (plan *kafkaPlan) listSubscribers(g *KafkaGroup) map[string]*subscribers {
	lists := map[string][]int{}
	enter := func(id string, topics []string) {
		for _, topic := range topics {
			lists[topic] = append(lists[topic], len(plan.ids))
		}
		plan.index[id] = len(plan.ids)
		plan.ids = append(plan.ids, id)
	}
	if g.IsLed() {
		enter(ledEntryID, g.Topics())
	} else {
		for i := range g.Members {
			enter(g.Members[i].ID, g.Members[i].Topics)
		}
	}
	byTopic := make(map[string]*subscribers, len(lists))
	last := &subscribers{}
	for _, topic := range slices.Sorted(maps.Keys(lists)) {
		if !slices.Equal(last.members, lists[topic]) {
			last = &subscribers{members: lists[topic]}
		}
		byTopic[topic] = last
	}
	return byTopic
}

// markHolders sets the holder of each stream. It skips held partitions that have been deleted.
func (plan *kafkaPlan) markHolders(g *KafkaGroup, topics *kafkaTopics) {
	if g.IsLed() {
		for _, planned := range plan.partitions {
			planned.holder = plan.index[ledEntryID]
		}
		return
	}
	for i := range g.Members {
		for topic, partitions := range g.Members[i].Held { // order-free: all name the same holder
			streams := topics.find(g.VHost, topic).Streams
			for _, partition := range partitions {
				if int(partition) < len(streams) {
					plan.byStream[streams[partition]].holder = i
				}
			}
		}
	}
}
