package catalog

import (
	"bytes"
	"cmp"
	"math"
	"slices"
)

// JoinLedGroup adds or updates a member of a led group, or makes a group led. The member is Joining until the others
// have joined too.
type JoinLedGroup struct {
	// Join has no Owned, because those are in the protocols' metadata.
	Join JoinKafkaGroup `json:"join"`
	Type string         `json:"type"`
	// Protocols begin with the preferred one.
	Protocols []LedProtocol `json:"protocols"`
}

func (*JoinLedGroup) kind() string { return "kafka.led.join" }

// LedProtocolsMax bounds the protocols of one member.
const LedProtocolsMax = 16

// apply refuses with ErrStaleVersion if the catalog should assign the partitions, so that the caller proposes
// JoinKafkaGroup instead. It refuses with ErrGroupDiffers if the member does not fit the others.
func (c *JoinLedGroup) apply(e *edit) []Outcome {
	join := &c.Join
	topics := newKafkaTopics(&e.State)
	if r := cmp.Or(join.check(topics), c.check()); r != nil {
		return singleResult(r)
	}
	g := e.modifyKafkaGroup(join.VHost, join.Group)
	if present := cmp.Or(g.Led.Type, ConsumerType); len(g.Members) > 0 && present != c.Type {
		return singleResult(refuse(ErrGroupDiffers, "the members of group %q have the protocol type %q, and not %q", g.Name, present, c.Type))
	}
	at, r := join.place(g)
	if r != nil {
		return singleResult(r)
	}
	if c.Type == ConsumerType && !e.KafkaNeedsLeader(join.VHost, join.Group, &join.Consumer) {
		return singleResult(refuse(ErrStaleVersion, "no client leads group %q", g.Name))
	}
	if stream := e.readByStreamConsumers(g, join.Consumer.Topics); stream != "" {
		return singleResult(refuse(ErrGroupDiffers, "a client leads group %q, and can't share %q with its stream consumers", g.Name, stream))
	}
	before := g.load()
	keepsTopics := g.IsLed() && at >= 0 && slices.Equal(g.Members[at].Topics, join.Consumer.Topics)
	if !g.IsLed() {
		g.handOver(c.Type)
	}
	c.enter(g, at)
	if g.vote() == "" {
		return singleResult(refuse(ErrGroupDiffers, "the member offers no protocol that all members of group %q offer", g.Name))
	}
	if !keepsTopics {
		g.countSubscriptions(topics)
	}
	if r := e.checkLedLimits(g, before, join); r != nil {
		return singleResult(r)
	}
	if keepsTopics {
		e.putLedPhase(g)
	} else {
		e.putKafkaGroup(g, topics, topics)
	}
	return singleResult(nil)
}

func (c *JoinLedGroup) check() *Refusal {
	if c.Type == "" || GroupName(c.Type) != nil || len(c.Protocols) == 0 || len(c.Protocols) > LedProtocolsMax {
		return refuse(ErrBadArgument, "a join needs a protocol type, and 1 to %d protocols", LedProtocolsMax)
	}
	for i, p := range c.Protocols {
		repeated := slices.ContainsFunc(c.Protocols[:i], func(earlier LedProtocol) bool { return earlier.Name == p.Name })
		if repeated || p.Name == "" || GroupName(p.Name) != nil {
			return refuse(ErrBadArgument, "the protocol %.40q of a join is repeated, or has no valid name", p.Name)
		}
	}
	return nil
}

// enter puts the member at its place, and begins a rebalance unless the present generation can answer the join.
func (c *JoinLedGroup) enter(g *KafkaGroup, at int) {
	g.Generation = g.Generation%math.MaxInt32 + 1
	joined := KafkaMember{KafkaConsumer: c.Join.Consumer, Generation: g.Generation, Protocols: c.Protocols}
	if at < 0 {
		joined.Joining = true
		g.Members = append(g.Members, joined)
		g.Led.Phase = LedJoining
		return
	}
	earlier := g.Members[at]
	joined.Subscriptions = earlier.Subscriptions
	joined.LedGeneration = earlier.LedGeneration
	joined.Assignment = earlier.Assignment
	if earlier.Nonce == joined.Nonce {
		joined.Held = earlier.Held.within(joined.Topics)
	}
	g.Members[at] = joined
	if !g.keepsGeneration(&earlier, &joined) {
		g.Members[at].Joining = true
		g.Led.Phase = LedJoining
	}
}

// keepsGeneration reports whether a member's further join needs no rebalance. The group already has the joined one.
//
//	                                          Syncing     Stable
//	a follower with the same metadata         none        none
//	the leader with the same metadata         none        rebalance
//	a static follower's new process           rebalance   none, if the topics and the vote stay
//	a static leader's new process             rebalance   rebalance
//
// Such a join usually repeats one whose answer was lost. But a leader joins to assign anew, as when a topic has grown,
// and only a process that has assigned watches for that. While Syncing, the leader may be using the old process's metadata.
func (g *KafkaGroup) keepsGeneration(earlier, joined *KafkaMember) bool {
	switch {
	case g.Led.Phase == LedJoining, !slices.Equal(earlier.Topics, joined.Topics):
		return false
	case g.Led.Phase == LedStable && g.Led.Leader == joined.ID:
		return false
	case earlier.Nonce != joined.Nonce:
		return g.Led.Phase == LedStable && g.vote() == g.Led.Protocol
	}
	return slices.EqualFunc(earlier.Protocols, joined.Protocols, func(a, b LedProtocol) bool {
		return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata)
	})
}

// EndLedJoins stops waiting for static members that are away. As on Kafka, they keep their places, and get an
// assignment by their last metadata. So one that returns within its session timeout causes no further rebalance.
type EndLedJoins struct {
	VHost string `json:"vhost"`
	Group string `json:"group"`
	// Generation is the one that the rebalance replaces.
	Generation int32 `json:"generation"`
}

func (*EndLedJoins) kind() string { return "kafka.led.end-joins" }

func (c *EndLedJoins) apply(e *edit) []Outcome {
	g := e.modifyKafkaGroup(c.VHost, c.Group)
	if g.Led.Generation != c.Generation || !g.AwaitsOnlyStaticMembers() {
		return singleResult(refuse(ErrStaleVersion, "the group's joins can't end now"))
	}
	e.endJoins(g)
	e.putLedPhase(g)
	return singleResult(nil)
}

// AwaitsOnlyStaticMembers reports whether a rebalance has a join, and may end without those that it lacks.
func (g *KafkaGroup) AwaitsOnlyStaticMembers() bool {
	hasJoined := func(m KafkaMember) bool { return m.Joining }
	isNeeded := func(m KafkaMember) bool { return !m.Joining && !m.MayMissRebalance() }
	return g.Led.Phase == LedJoining && slices.ContainsFunc(g.Members, hasJoined) && !slices.ContainsFunc(g.Members, isNeeded)
}

// AssignLedGroup stores the leader's assignment, and so ends a rebalance.
type AssignLedGroup struct {
	Leader     KafkaMemberRef `json:"leader"`
	Generation int32          `json:"generation"`
	// Assignments may leave a member out, which then gets no bytes.
	Assignments []LedAssignment `json:"assignments"`
}

// LedAssignment is the leader's bytes for one member.
type LedAssignment struct {
	ID    string `json:"id"`
	Bytes []byte `json:"bytes"`
}

func (*AssignLedGroup) kind() string { return "kafka.led.assign" }

func (c *AssignLedGroup) apply(e *edit) []Outcome {
	g := e.modifyKafkaGroup(c.Leader.VHost, c.Leader.Group)
	if g.Led.Phase != LedSyncing || g.Led.Generation != c.Generation || g.Led.Leader != c.Leader.ID {
		return singleResult(refuse(ErrStaleVersion, "the group no longer waits for this assignment"))
	}
	before := g.load()
	byID := make(map[string][]byte, len(c.Assignments))
	for _, a := range c.Assignments {
		byID[a.ID] = a.Bytes
	}
	for i := range g.Members {
		g.Members[i].Assignment = byID[g.Members[i].ID]
	}
	g.Led.Phase = LedStable
	g.Led.Assigned = true
	if r := e.checkLedBytes(g, before); r != nil {
		return singleResult(r)
	}
	e.putLedPhase(g)
	return singleResult(nil)
}

// putLedPhase is putKafkaGroup for a led group that has the same members and topics as before. It spares each join of a
// rebalance the walks of all members' topics.
func (e *edit) putLedPhase(g *KafkaGroup) {
	e.advance(g)
	e.kafkaGroups = e.kafkaGroups.put(key(g.VHost, g.Name), g)
}
