package catalog

import "testing"

func TestOnlyNew_replacesNothing(t *testing.T) {
	w := newWorld(t, "n1")
	w.upgrade()
	w.ok(&PutUser{Name: "ann"})
	for _, add := range []Body{
		&ChangePolicies{VHost: "/", OnlyNew: true, Set: []Policy{policy("p", "^a", 0, `{"max-age":"7D"}`)}},
		&SetPermission{VHost: "/", User: "ann", Read: "a", OnlyNew: true},
		&SetTopicPermission{Permission: TopicPermission{VHost: "/", User: "ann", Exchange: "amq.topic"}, OnlyNew: true},
	} {
		w.ok(add)
		w.refused(add, ErrExists)
	}
}
