package catalog

import (
	"math"
	"slices"
)

// A Kafka member's join is two commands. The first frees what the member gives up, and makes the
// other members stop where this one should take over. The second gives it what is free by then.
// Between them the Kafka port waits a moment for the others. With a single command, a newcomer would
// find its partitions still taken, and would always need a second join.
//
// Two things are recorded for a member and a partition. Its role (Waiting, Active or Stopping) is the
// catalog's choice, and can change at any time. Held says that the client may be reading, and
// changes only in the member's own joins. While it is set, another member can become active only if
// this one is removed. This is how partition 1 moves from a cooperative member a to a newcomer b:
//
//	                                  a                 b
//	                                  active, held
//	b: Join                           stopping, held    waiting
//	a: Join, with 1 in Owned          stopping, held    waiting
//	a: Assign                         stopping, held    waiting    a's assignment lacks 1
//	a: Join, without 1 in Owned                         active
//	b: Assign                                           active, held
//
// An eager member owns nothing during a join, so its first Join frees the partition.

// JoinKafkaGroup is the first half of a join. It adds or updates a member, which gives up the partitions that it
// does not list. AssignKafkaMember is the second half.
type JoinKafkaGroup struct {
	VHost    string        `json:"vhost"`
	Group    string        `json:"group"`
	Consumer KafkaConsumer `json:"consumer"`
	// New lets the consumer be unknown, or replace an earlier process with its ID.
	New bool `json:"new,omitempty"`
	// Owned are the partitions that a cooperative member goes on reading during the join.
	Owned KafkaPartitions `json:"owned,omitempty"`
	// UserMax is what the user's limit leaves for State.KafkaSubscriptionsOf, or nil without a limit.
	UserMax *int `json:"user_max,omitempty"`
}

func (*JoinKafkaGroup) kind() string { return "kafka.join" }

func (c *JoinKafkaGroup) apply(e *edit) []Outcome {
	return e.changeKafkaMembers(c.VHost, c.Group, KafkaMemberChange{Join: c})
}

// enter refuses with ErrStaleVersion if the group is led, so that the caller proposes JoinLedGroup instead.
//
// A static member that has restarted keeps the roles of the earlier process, so nothing moves. But it holds
// nothing until AssignKafkaMember, because the new process has not read anything yet.
func (c *JoinKafkaGroup) enter(k *kafkaEdit) *Refusal {
	if r := c.check(k.topics); r != nil {
		return r
	}
	g := k.group
	if g.IsLed() {
		return refuse(ErrStaleVersion, "a client leads group %q", g.Name)
	}
	at, r := c.place(g)
	if r != nil {
		return r
	}
	generation := g.Generation%math.MaxInt32 + 1 // it never gets negative; clients take -1 for "none"
	joined := KafkaMember{KafkaConsumer: c.Consumer, Generation: generation, Joining: true}
	if at >= 0 && g.Members[at].Nonce == joined.Nonce {
		joined.Held = c.kept(g.Members[at].Held, k.topics)
	}
	if r := k.admit(c, at, joined); r != nil {
		return r
	}
	g.Generation = generation
	return nil
}

// place returns the index of the member that a join updates, or −1 for a new one. It tells the processes that have had
// one ID apart by their nonces:
//
//	the group has the ID         New                              not New
//	not at all                   a new member                     missing: it was removed
//	for another user             missing                          missing
//	with the same nonce          it joins again                   it joins again
//	with another nonce           a static member has restarted    ErrMemberReplaced
//
// A removed member is not simply added again, because its client must learn that it has lost its partitions.
func (c *JoinKafkaGroup) place(g *KafkaGroup) (at int, _ *Refusal) {
	at = g.member(c.Consumer.ID)
	switch {
	case at < 0 && c.New:
	case at < 0, g.Members[at].User != c.Consumer.User, g.Members[at].ByToken != c.Consumer.ByToken:
		return at, missingKafkaMember(c.Group)
	case g.Members[at].Nonce != c.Consumer.Nonce && !c.New:
		return at, refuse(ErrMemberReplaced, "%q in group %q", c.Consumer.InstanceID, c.Group)
	}
	return at, nil
}

func (c *JoinKafkaGroup) check(topics *kafkaTopics) *Refusal {
	s := topics.state
	if _, ok := s.VHost(c.VHost); !ok {
		return refuse(ErrVHostMissing, "%q", c.VHost)
	}
	if err := GroupName(c.Group); err != nil {
		return refusalOf(err)
	}
	if err := (Instance{ID: c.Consumer.ID}).Check(); err != nil {
		return refusalOf(err)
	}
	for i, topic := range c.Consumer.Topics {
		if misplaced := i > 0 && topic <= c.Consumer.Topics[i-1]; misplaced || !slices.IsSorted(c.Owned[topic]) {
			return refuse(ErrBadArgument, "the topics or partitions of a join are out of order")
		}
		if name := topics.firstSwitched(c.VHost, topic); name != "" {
			return refuse(ErrUnsafe, "a switch has moved the consumer groups of %q to another site", name)
		}
	}
	return nil
}

// kept returns the held partitions that the member goes on reading. Owned alone is not enough,
// because a client may list a partition that it has lost to another member. A deleted partition is
// not kept either, or the member would need one more join to give it up.
func (c *JoinKafkaGroup) kept(held KafkaPartitions, topics *kafkaTopics) KafkaPartitions {
	kept := KafkaPartitions{}
	for _, topic := range c.Consumer.Topics {
		for _, partition := range held[topic] {
			if c.Owned.Has(topic, partition) && topics.stream(c.VHost, topic, partition) != nil {
				kept[topic] = append(kept[topic], partition)
			}
		}
	}
	return kept
}

func missingKafkaMember(group string) *Refusal {
	return refuse(ErrGroupMissing, "the Kafka group %q has no such member", group)
}

// AssignKafkaMember ends a join. The member goes on holding what it has kept, even where it is
// stopping. It also gets the partitions in which it is active, except for the withheld ones.
type AssignKafkaMember struct {
	Member     KafkaMemberRef `json:"member"`
	Generation int32          `json:"generation"`
	// Withheld are not added to the partitions that the member holds. They include the Owned of its join, because a
	// client may list a partition that it has lost. If it got that one now, it would go on from the position in its
	// memory. So it gets it only in its next join, and then asks for the stored offset.
	Withheld KafkaPartitions `json:"withheld,omitempty"`
}

func (*AssignKafkaMember) kind() string { return "kafka.assign" }

func (c *AssignKafkaMember) apply(e *edit) []Outcome {
	return e.changeKafkaMembers(c.Member.VHost, c.Member.Group, KafkaMemberChange{Assign: c})
}

func (c *AssignKafkaMember) take(k *kafkaEdit) *Refusal {
	at := k.group.member(c.Member.ID)
	if at < 0 {
		return missingKafkaMember(k.group.Name)
	}
	m := k.group.Members[at]
	if !m.Joining || m.Generation != c.Generation || k.group.IsLed() {
		return refuse(ErrStaleVersion, "the member has joined again")
	}
	m.Held = m.Held.with(m.available(m.Topics, c.Withheld))
	m.Joining = false
	k.replace(at, m)
	return nil
}

// LeaveKafkaGroup removes members, and answers for each. They all leave before another becomes active.
type LeaveKafkaGroup struct {
	VHost string `json:"vhost"`
	Group string `json:"group"`
	// Members have the generations in which they were found. One that has joined again since then stays.
	Members []KafkaGeneration `json:"members"`
}

// KafkaGeneration is a member between two of its joins.
type KafkaGeneration struct {
	ID         string `json:"id"`
	Generation int32  `json:"generation"`
}

func (*LeaveKafkaGroup) kind() string { return "kafka.leave" }

func (c *LeaveKafkaGroup) apply(e *edit) []Outcome {
	changes := make([]KafkaMemberChange, len(c.Members))
	for i := range changes {
		changes[i].Leave = &c.Members[i]
	}
	return e.changeKafkaMembers(c.VHost, c.Group, changes...)
}

// findIn returns the member's index, unless it has left or joined again.
func (found *KafkaGeneration) findIn(g *KafkaGroup) (at int, _ *Refusal) {
	switch at = g.member(found.ID); {
	case at < 0:
		return at, missingKafkaMember(g.Name)
	case g.Members[at].Generation != found.Generation:
		return at, refuse(ErrStaleVersion, "the member has joined again")
	}
	return at, nil
}

// dropKafkaMember removes a member that has lost a partition without its answer. Its client then returns to the
// stored offsets.
func (e *edit) dropKafkaMember(ref KafkaMemberRef) {
	if m, ok := e.KafkaMember(ref); ok {
		(&LeaveKafkaGroup{VHost: ref.VHost, Group: ref.Group, Members: []KafkaGeneration{{ID: m.ID, Generation: m.Generation}}}).apply(e)
	}
}

// modifyKafkaGroup returns a copy of a group to change, or an empty one.
func (e *edit) modifyKafkaGroup(vhost, name string) *KafkaGroup {
	g := KafkaGroup{VHost: vhost, Name: name}
	if old, ok := e.KafkaGroup(vhost, name); ok {
		g = *old
		g.Members = slices.Clone(old.Members)
	}
	return &g
}
