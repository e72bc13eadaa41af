package catalog

import (
	"maps"
	"slices"
)

// This file keeps the Kafka members' entries in the groups of their partitions. Invariant: after each command, a
// member has an entry for each partition of its topics and for no other, and the entry's Held agrees with the member's.

// rangeAssignor is the one that promises co-partitioning: the same partition of all topics goes to one member.
const rangeAssignor = "range"

func kafkaEntryID(member string) MemberID { return MemberID{Connection: member} }

// kafkaTopics finds topics in one state, each only once.
type kafkaTopics struct {
	state *State
	found map[[2]string]KafkaTopic
}

func newKafkaTopics(s *State) *kafkaTopics {
	return &kafkaTopics{state: s, found: map[[2]string]KafkaTopic{}}
}

func (ts *kafkaTopics) find(vhost, name string) KafkaTopic {
	t, ok := ts.found[[2]string{vhost, name}]
	if !ok {
		t = ts.state.KafkaTopic(vhost, name)
		ts.found[[2]string{vhost, name}] = t
	}
	return t
}

// stream returns a partition, or nil.
func (ts *kafkaTopics) stream(vhost, topic string, partition int32) *Stream {
	if streams := ts.find(vhost, topic).Streams; int(partition) < len(streams) {
		stream, _ := ts.state.Stream(vhost, streams[partition])
		return stream
	}
	return nil
}

func (ts *kafkaTopics) subscriptions(vhost string, topics []string) (n int) {
	for _, topic := range topics {
		n += max(len(ts.find(vhost, topic).Streams), 1)
	}
	return max(n, 1)
}

// kafkaEntries is what the group of one partition should have.
type kafkaEntries struct {
	partition int             // for a new group
	slot      int             // see Group.Slot
	members   map[string]bool // by ID; the partitions of a topic share it
	holder    string
}

// entries returns the entries by stream.
func (g *KafkaGroup) entries(topics *kafkaTopics) map[string]*kafkaEntries {
	subscribers := map[string]map[string]bool{}
	copartitioned := false
	for i := range g.Members {
		m := &g.Members[i]
		copartitioned = copartitioned || m.Assignor == rangeAssignor
		for _, topic := range m.Topics {
			if subscribers[topic] == nil {
				subscribers[topic] = map[string]bool{}
			}
			subscribers[topic][m.ID] = true
		}
	}
	all := map[string]*kafkaEntries{}
	for _, name := range slices.Sorted(maps.Keys(subscribers)) {
		topic := topics.find(g.VHost, name)
		for i, stream := range topic.Streams {
			if shared := all[stream]; shared != nil { // two topics have this stream
				shared.members = maps.Clone(shared.members)
				maps.Copy(shared.members, subscribers[name])
				continue
			}
			next := &kafkaEntries{partition: Plain, members: subscribers[name]}
			if topic.Super {
				next.partition = i
			}
			switch {
			case len(subscribers) == 1: // the group behaves as one of stream consumers
			case copartitioned:
				next.slot = 1 + i
			default: // number on across the topics, or one member would get every topic that has a single partition
				next.slot = 1 + len(all)
			}
			all[stream] = next
		}
	}
	for i := range g.Members {
		for topic, partitions := range g.Members[i].Held { // order-free: all name the same holder
			for _, partition := range partitions {
				if stream := topics.stream(g.VHost, topic, partition); stream != nil {
					all[stream.Name].holder = g.Members[i].ID
				}
			}
		}
	}
	return all
}

// putKafkaGroup stores a group, or drops it with its last member, and updates the groups of its partitions. The
// present entries were made with the topics in before.
func (e *edit) putKafkaGroup(g *KafkaGroup, before, now *kafkaTopics) {
	wanted := g.entries(now)
	if old, ok := e.KafkaGroup(g.VHost, g.Name); ok {
		for stream := range old.entries(before) { // order-free: it fills a map
			if wanted[stream] == nil {
				wanted[stream] = &kafkaEntries{}
			}
		}
	}
	for _, stream := range slices.Sorted(maps.Keys(wanted)) {
		if _, exists := e.Stream(g.VHost, stream); exists {
			e.putKafkaEntries(g, stream, wanted[stream])
		}
	}
	if len(g.Members) == 0 {
		e.kafkaGroups = e.kafkaGroups.remove(key(g.VHost, g.Name))
	} else {
		e.kafkaGroups = e.kafkaGroups.put(key(g.VHost, g.Name), g)
	}
}

func (e *edit) putKafkaEntries(of *KafkaGroup, stream string, wanted *kafkaEntries) {
	g, exists := e.Group(of.VHost, stream, of.Name)
	if !exists {
		g = &Group{VHost: of.VHost, Stream: stream, Name: of.Name, Partition: wanted.partition}
	}
	if wanted.areIn(g) {
		return
	}
	g = g.clone()
	g.Slot = wanted.slot
	g.Members = slices.DeleteFunc(g.Members, func(m Member) bool { return m.Kafka && !wanted.members[m.Instance.ID] })
	present := map[string]bool{}
	for i := range g.Members {
		if m := &g.Members[i]; m.Kafka {
			present[m.Instance.ID] = true
			m.Held = m.Instance.ID == wanted.holder
		}
	}
	for i := range of.Members {
		if id := of.Members[i].ID; wanted.members[id] && !present[id] {
			g.Members = append(g.Members, Member{MemberID: kafkaEntryID(id), Role: Waiting, Instance: Instance{ID: id}, Kafka: true})
		}
	}
	g.sortMembers()
	e.putGroup(g)
}

// areIn spares most partitions a copy, because a join changes few of them.
func (wanted *kafkaEntries) areIn(g *Group) bool {
	count := 0
	for i := range g.Members {
		m := &g.Members[i]
		if !m.Kafka {
			continue
		}
		count++
		if !wanted.members[m.Instance.ID] || m.Held != (m.Instance.ID == wanted.holder) {
			return false
		}
	}
	return count == len(wanted.members) && g.Slot == wanted.slot
}
