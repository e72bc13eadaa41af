package catalog

import (
	"cmp"
	"errors"
	"testing"
)

func TestCheckShare(t *testing.T) {
	const members, subscriptions = kafkaVHostMembersMax, kafkaVHostSubscriptionsMax
	for name, c := range map[string]struct {
		alone                  bool   // there is no second virtual host
		of                     string // the virtual host of the other members
		members, subscriptions int    // of those, beside the member "a" with one subscription
		join                   *JoinKafkaGroup
		refused                bool
	}{
		"the last subscription":        {members: 1, subscriptions: subscriptions - 2, join: kafkaJoin("b", "range", "x")},
		"one subscription more":        {members: 1, subscriptions: subscriptions - 2, join: kafkaJoin("b", "range", "x", "y"), refused: true},
		"a known member's new topic":   {members: 1, subscriptions: subscriptions - 1, join: kafkaJoin("a", "range", "x", "y"), refused: true},
		"the last member":              {members: members - 2, join: kafkaJoin("b", "range", "x")},
		"one member more":              {members: members - 1, join: kafkaJoin("b", "range", "x"), refused: true},
		"one more without a topic":     {members: members - 1, join: kafkaJoin("b", "range"), refused: true},
		"a known member is no new one": {members: members, join: kafkaJoin("a", "range", "x", "y")},
		"a join that adds nothing":     {members: members, subscriptions: subscriptions, join: kafkaJoin("a", "range", "y")},
		"the only virtual host":        {alone: true, members: members, subscriptions: subscriptions, join: kafkaJoin("b", "range", "x")},
		"beside a full virtual host":   {of: "shop", members: members, subscriptions: subscriptions, join: kafkaJoin("b", "range", "x")},
	} {
		w := newKafkaWorld(t)
		if !c.alone {
			w.ok(&CreateVHost{Name: "shop"})
		}
		w.ok(kafkaJoin("a", "range", "x"))
		others := &KafkaGroup{VHost: cmp.Or(c.of, "/"), Name: "others", Members: make([]KafkaMember, c.members)}
		others.Members[0].Subscriptions = c.subscriptions
		w.state.kafkaGroups = w.state.kafkaGroups.put(key(others.VHost, others.Name), others)
		if r := c.join.CheckShare(w.state); (r != nil && errors.Is(r, ErrLimit)) != c.refused {
			t.Errorf("%s: %v", name, r)
		}
	}
}
