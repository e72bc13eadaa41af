package catalog

import (
	"maps"
	"slices"
)

// This file keeps the Kafka members' entries in the groups of their partitions. Invariant: after each command, a
// member has an entry for each partition of its topics and for no other, and the entry's Held agrees with the member's.
//
// A KafkaGroup lists members with their topics, but partitions are assigned in a Group, of which each
// stream has its own. An entry is the Member that stands for a Kafka member there. A join or a leave
// changes only the KafkaGroup, and putKafkaGroup then derives the entries anew.

// rangeAssignor is the one that promises co-partitioning: the same partition of all topics goes to one member.
const rangeAssignor = "range"

// ledEntryID is the ID of a led group's only entry in a partition, which is always held. The catalog does not know
// which member reads there. No member's ID has a space.
const ledEntryID = "client-led group"

// IsLedGroup reports whether the entry stands for a whole led group.
func (m *Member) IsLedGroup() bool { return m.Kafka && m.Instance.ID == ledEntryID }

// ledEntry returns the index of such an entry, or −1.
func (g *Group) ledEntry() int {
	return slices.IndexFunc(g.Members, func(m Member) bool { return m.IsLedGroup() })
}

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
	partition int             // Group.Partition, if the group must be created
	slot      int             // Group.Slot; see entries
	members   map[string]bool // by ID; the partitions of a topic share it
	holder    string          // the ID of the member that may be reading the partition, or ""
}

// entries returns the entries by stream.
//
// Each partition's Group chooses its active member alone: with n members in the order of their IDs,
// it takes number (slot-1) mod n. So the slots decide how the work is spread. With the members a and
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
func (g *KafkaGroup) entries(topics *kafkaTopics) map[string]*kafkaEntries {
	if g.IsLed() {
		return g.ledEntries(topics)
	}
	subscribers := g.subscribersByTopic()
	hasOneTopic := len(subscribers) == 1
	copartitioned := slices.ContainsFunc(g.Members, func(m KafkaMember) bool { return m.Assignor == rangeAssignor })
	all := map[string]*kafkaEntries{}
	for _, name := range slices.Sorted(maps.Keys(subscribers)) {
		topic := topics.find(g.VHost, name)
		for i, stream := range topic.Streams {
			if shared := all[stream]; shared != nil {
				shared.members = maps.Clone(shared.members) // or the first topic's other partitions would change too
				maps.Copy(shared.members, subscribers[name])
				continue
			}
			next := &kafkaEntries{partition: Plain, members: subscribers[name]}
			if topic.Super {
				next.partition = i
			}
			switch {
			case hasOneTopic:
			case copartitioned:
				next.slot = 1 + i
			default:
				next.slot = 1 + len(all)
			}
			all[stream] = next
		}
	}
	g.markHolders(all, topics)
	return all
}

func (g *KafkaGroup) ledEntries(topics *kafkaTopics) map[string]*kafkaEntries {
	members := map[string]bool{ledEntryID: true}
	all := map[string]*kafkaEntries{}
	for _, name := range slices.Backward(g.Topics()) {
		topic := topics.find(g.VHost, name)
		for i, stream := range topic.Streams {
			all[stream] = &kafkaEntries{partition: Plain, members: members, holder: ledEntryID}
			if topic.Super {
				all[stream].partition = i
			}
		}
	}
	return all
}

// subscribersByTopic returns the IDs of the members that subscribe to each topic.
func (g *KafkaGroup) subscribersByTopic() map[string]map[string]bool {
	subscribers := map[string]map[string]bool{}
	for i := range g.Members {
		m := &g.Members[i]
		for _, topic := range m.Topics {
			if subscribers[topic] == nil {
				subscribers[topic] = map[string]bool{}
			}
			subscribers[topic][m.ID] = true
		}
	}
	return subscribers
}

// markHolders sets the holder of each stream. It skips held partitions that have been deleted.
func (g *KafkaGroup) markHolders(all map[string]*kafkaEntries, topics *kafkaTopics) {
	for i := range g.Members {
		for topic, partitions := range g.Members[i].Held { // order-free: all name the same holder
			for _, partition := range partitions {
				if stream := topics.stream(g.VHost, topic, partition); stream != nil {
					all[stream.Name].holder = g.Members[i].ID
				}
			}
		}
	}
}

// putKafkaGroup stores a group, or drops it with its last member, and updates the groups of its partitions.
//
// It must also clear the streams that the group has left. A command may have changed which streams a
// topic means, so it finds those with before, the topics with which the present entries were made.
// A command that changes no topic passes the same value twice.
func (e *edit) putKafkaGroup(g *KafkaGroup, before, now *kafkaTopics) {
	if g.IsLed() {
		e.advance(g)
		g.countSubscriptions(now)
	}
	wanted := g.entries(now)
	if old, ok := e.KafkaGroup(g.VHost, g.Name); ok {
		for stream := range old.entries(before) { // order-free: it fills a map
			if wanted[stream] == nil {
				wanted[stream] = &kafkaEntries{} // no Kafka members and no slot; stream consumers stay
			}
		}
	}
	for _, stream := range slices.Sorted(maps.Keys(wanted)) {
		if _, exists := e.Stream(g.VHost, stream); exists { // a deleted stream's groups went with it
			e.putKafkaEntries(g, stream, wanted[stream])
		}
	}
	if len(g.Members) == 0 {
		e.kafkaGroups = e.kafkaGroups.remove(key(g.VHost, g.Name))
	} else {
		e.kafkaGroups = e.kafkaGroups.put(key(g.VHost, g.Name), g)
	}
}

// putKafkaEntries makes one stream's group match wanted. The entries that stay keep their roles, new
// ones begin as Waiting, and putGroup then changes the roles as far as is safe.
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
	add := func(id string) {
		if wanted.members[id] && !present[id] {
			g.Members = append(g.Members, Member{MemberID: kafkaEntryID(id), Role: Waiting, Instance: Instance{ID: id}, Kafka: true, Held: id == ledEntryID})
		}
	}
	add(ledEntryID)
	for i := range of.Members {
		add(of.Members[i].ID)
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
