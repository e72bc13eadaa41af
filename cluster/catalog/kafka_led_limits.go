package catalog

// Every node keeps the members' bytes in memory and in its snapshots, and members outlive their connections.
const (
	ledGroupBytesMax = 4 << 20
	ledBytesMax      = 64 << 20
	// ledVHostBytesMax is the share of one of several virtual hosts; see kafkaVHostMembersMax.
	ledVHostBytesMax = ledBytesMax / 10 * 9
	// topicBytes is the memory of an element of a member's Topics, beside its text.
	topicBytes = 16
)

// kafkaLoad is what the limits count of one or several groups.
type kafkaLoad struct{ members, subscriptions, bytes int }

func (g *KafkaGroup) load() kafkaLoad {
	load := kafkaLoad{members: len(g.Members), subscriptions: g.subscriptions()}
	for i := range g.Members {
		m := &g.Members[i]
		load.bytes += len(m.Assignment) + topicBytes*len(m.Topics)
		for _, p := range m.Protocols {
			load.bytes += len(p.Name) + len(p.Metadata)
		}
	}
	return load
}

// checkLedLimits gets a group as it would be after a join. As for JoinKafkaGroup, a limit refuses only what adds to it.
func (s *State) checkLedLimits(g *KafkaGroup, before kafkaLoad, join *JoinKafkaGroup) *Refusal {
	if more := g.subscriptions() - before.subscriptions; more > 0 {
		isNew := len(g.Members) > before.members
		if r := join.checkLimits(s, g.subscriptions(), more, isNew); r != nil {
			return r
		}
		if r := s.checkKafkaShare(g.VHost, more, isNew); r != nil {
			return r
		}
	}
	return s.checkLedBytes(g, before)
}

func (s *State) checkLedBytes(g *KafkaGroup, before kafkaLoad) *Refusal {
	own := g.load().bytes
	more := own - before.bytes
	if more <= 0 {
		return nil
	}
	all, ofVHost := more, more
	for other := range s.KafkaGroups() {
		if !other.IsLed() {
			continue
		}
		bytes := other.load().bytes
		all += bytes
		if other.VHost == g.VHost {
			ofVHost += bytes
		}
	}
	switch {
	case own > ledGroupBytesMax:
		return refuse(ErrLimit, "the metadata and assignments of group %q would have %d bytes, and the limit is %d", g.Name, own, ledGroupBytesMax)
	case all > ledBytesMax:
		return refuse(ErrLimit, "the metadata and assignments of all Kafka groups may have %d bytes together", ledBytesMax)
	case ofVHost > ledVHostBytesMax && s.VHostCount() > 1:
		return refuse(ErrLimit, "the metadata and assignments of one of several virtual hosts may have %d bytes together", ledVHostBytesMax)
	}
	return nil
}
