package catalog

import "slices"

// ChangeKafkaMembers changes several members of one group, and answers for each. Every command of a group walks all its
// partitions, so thousands of members that start together must share their commands.
type ChangeKafkaMembers struct {
	VHost   string              `json:"vhost"`
	Group   string              `json:"group"`
	Changes []KafkaMemberChange `json:"changes"`
}

// KafkaMemberChange has exactly one field.
type KafkaMemberChange struct {
	Join      *JoinKafkaGroup       `json:"join,omitempty"`
	Assign    *AssignKafkaMember    `json:"assign,omitempty"`
	Reconcile *ReconcileKafkaMember `json:"reconcile,omitempty"`
	// Leave removes a member, unless it has joined again since it was found.
	Leave *KafkaGeneration `json:"leave,omitempty"`
	// Pause keeps the place of a static member of the consumer protocol, whose client has stopped.
	Pause *KafkaGeneration `json:"pause,omitempty"`
}

func (*ChangeKafkaMembers) kind() string { return "kafka.change" }

func (c *ChangeKafkaMembers) apply(e *edit) []Outcome {
	return e.changeKafkaMembers(c.VHost, c.Group, c.Changes...)
}

// Alone returns a command for only this change, which the previous release knows if it knows the change.
func (c KafkaMemberChange) Alone(vhost, group string) Body {
	switch {
	case c.Join != nil:
		return c.Join
	case c.Assign != nil:
		return c.Assign
	case c.Leave != nil:
		return &LeaveKafkaGroup{VHost: vhost, Group: group, Members: []KafkaGeneration{*c.Leave}}
	}
	return &ChangeKafkaMembers{VHost: vhost, Group: group, Changes: []KafkaMemberChange{c}}
}

// changeKafkaMembers takes two rounds. First all members enter, leave and give partitions up. The roles follow from
// that, and the members then take the partitions that are free for them.
func (e *edit) changeKafkaMembers(vhost, group string, changes ...KafkaMemberChange) []Outcome {
	outcomes := make([]Outcome, len(changes))
	topics := newKafkaTopics(&e.State)
	for _, round := range []func(KafkaMemberChange, *kafkaEdit) *Refusal{KafkaMemberChange.enter, KafkaMemberChange.take} {
		k := &kafkaEdit{edit: e, group: e.modifyKafkaGroup(vhost, group), topics: topics}
		for i, c := range changes {
			if outcomes[i].Refusal == nil {
				outcomes[i].Refusal = round(c, k)
			}
		}
		if k.changed {
			e.putKafkaGroup(k.group, topics, topics)
		}
	}
	return outcomes
}

func (c KafkaMemberChange) enter(k *kafkaEdit) *Refusal {
	switch {
	case c.Join != nil && k.isGroup(c.Join.VHost, c.Join.Group):
		return c.Join.enter(k)
	case c.Assign != nil && k.isGroup(c.Assign.Member.VHost, c.Assign.Member.Group):
		return nil
	case c.Reconcile != nil && k.isGroup(c.Reconcile.Join.VHost, c.Reconcile.Join.Group):
		return c.Reconcile.enter(k)
	case c.Leave != nil:
		return k.remove(c.Leave)
	case c.Pause != nil:
		return k.pause(c.Pause)
	}
	return refuse(ErrBadArgument, "a change of group %q is empty, or belongs to another group", k.group.Name)
}

func (c KafkaMemberChange) take(k *kafkaEdit) *Refusal {
	switch {
	case c.Assign != nil:
		return c.Assign.take(k)
	case c.Reconcile != nil:
		c.Reconcile.take(k)
	}
	return nil
}

// kafkaEdit is a copy of a group while one round changes it. A change that is refused leaves it as it was.
type kafkaEdit struct {
	edit    *edit
	group   *KafkaGroup
	topics  *kafkaTopics
	changed bool

	counter *subscriptionCounter // made by the first admit
	counted State                // has the copy, so that the limits see the round's earlier joins
}

func (k *kafkaEdit) isGroup(vhost, name string) bool {
	return vhost == k.group.VHost && name == k.group.Name
}

// admit puts a member at an index, or adds it for −1.
//
// The limits apply only to a join that adds subscriptions, so that lowering a limit stops no member that is running.
func (k *kafkaEdit) admit(join *JoinKafkaGroup, at int, m KafkaMember) *Refusal {
	g := k.group
	if k.counter == nil {
		k.counter = newSubscriptionCounter(g, k.topics)
		k.counted = k.edit.State
		k.counted.kafkaGroups = k.counted.kafkaGroups.put(key(g.VHost, g.Name), g)
	}
	more := k.counter.added(at, m.Topics)
	if more > 0 {
		if r := join.checkLimits(&k.counted, g.subscriptions()+more, more, at < 0); r != nil {
			return r
		}
	}
	k.counter.include(m.Topics)
	if at < 0 {
		at = len(g.Members)
		g.Members = append(g.Members, KafkaMember{})
	}
	m.Subscriptions = g.Members[at].Subscriptions + more
	k.replace(at, m)
	return nil
}

func (k *kafkaEdit) replace(at int, m KafkaMember) {
	k.group.Members[at] = m
	k.changed = true
}

func (k *kafkaEdit) remove(found *KafkaGeneration) *Refusal {
	at, r := found.findIn(k.group)
	if r == nil {
		k.group.Members = slices.Delete(k.group.Members, at, at+1)
		k.changed = true
	}
	return r
}
