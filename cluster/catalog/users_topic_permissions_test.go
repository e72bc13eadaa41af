package catalog

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func limitKeys(vhost, user, exchange, write, read string) *SetTopicPermission {
	return &SetTopicPermission{Permission: TopicPermission{VHost: vhost, User: user, Exchange: exchange, Keys: KeyPatterns{write, read}}}
}

func topicWorld(t *testing.T) *world {
	w := newWorld(t)
	w.ok(&RaiseVersion{To: Version})
	w.ok(&CreateVHost{Name: "shop"})
	for _, user := range []string{"ann", "a.*"} {
		w.ok(&PutUser{Name: user})
	}
	return w
}

func TestTopicPermission_keys(t *testing.T) {
	for _, row := range []struct {
		user, pattern, key string
		allowed            bool
	}{
		{"ann", `^acme\.`, "acme.eu", true},
		{"ann", `^acme\.`, "#", false},
		{"ann", `acme`, "eu.acme.de", true},
		{"ann", ``, "", true},
		{"ann", ``, "a", false},
		{"ann", `^{vhost}\.{username}\.{username}$`, "shop.ann.ann", true},
		{"ann", `^{username}\.`, "bob.x", false},
		{"ann", `^{client_id}$`, "{client_id}", true},
		{"a.*", `^{username}$`, "ann", false},
		{"a.*", `^{username}$`, "a.*", true},
	} {
		w := topicWorld(t)
		w.ok(limitKeys("shop", row.user, "writes", row.pattern, "^never$"))
		w.ok(limitKeys("shop", row.user, "reads", "^never$", row.pattern))
		restored, err := Restore(w.state.Encode())
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range []*State{w.state, restored} {
			if s.AllowsKey("shop", row.user, Write, "writes", row.key) != row.allowed || s.AllowsKey("shop", row.user, Read, "reads", row.key) != row.allowed {
				t.Errorf("%+v does not hold", row)
			}
			if !s.AllowsKey("shop", row.user, Write, "other", row.key) || !s.AllowsKey("/", row.user, Write, "writes", row.key) {
				t.Errorf("%+v limits another exchange", row)
			}
		}
	}
}

func TestTopicPermission_removals(t *testing.T) {
	const all = "/ ann x, shop a.* x, shop ann x, shop ann y"
	for _, row := range []struct {
		command Body
		left    string
	}{
		{&ClearTopicPermissions{"shop", "ann", new("x")}, "/ ann x, shop a.* x, shop ann y"},
		{&ClearTopicPermissions{"shop", "ann", new("")}, all},
		{&ClearTopicPermissions{"shop", "ann", nil}, "/ ann x, shop a.* x"},
		{&DeleteUser{Name: "ann"}, "shop a.* x"},
		{&DeleteVHost{Name: "shop"}, "/ ann x"},
		{&ClearPermission{VHost: "shop", User: "ann"}, all},
		{&PutUser{Name: "ann", Hash: "new"}, all},
	} {
		w := topicWorld(t)
		for entry := range strings.SplitSeq(all, ", ") {
			names := strings.Fields(entry)
			w.ok(limitKeys(names[0], names[1], names[2], "", ""))
		}
		w.ok(row.command)
		var left []string
		for p := range w.state.TopicPermissions() {
			left = append(left, p.VHost+" "+p.User+" "+p.Exchange)
		}
		if !slices.Equal(left, strings.Split(row.left, ", ")) {
			t.Errorf("%s %+v leaves %q, want %s", row.command.kind(), row.command, left, row.left)
		}
	}
}

func TestTopicPermission_badInput(t *testing.T) {
	w := topicWorld(t)
	w.refused(limitKeys("shop", "bob", "x", "", ""), ErrUserMissing)
	w.refused(limitKeys("none", "ann", "x", "", ""), ErrVHostMissing)
	w.refused(limitKeys("shop", "ann", "x\x00", "", ""), ErrBadArgument)
	w.refused(limitKeys("shop", "ann", "x", "(", ""), ErrBadArgument)
	w.refused(limitKeys("shop", "ann", "x", "", "("), ErrBadArgument)
	w.refused(&ClearTopicPermissions{VHost: "shop", User: "bob"}, ErrUserMissing)
	for _, entry := range []string{`null`, `{"keys": {"read": "("}}`} {
		if _, err := Restore([]byte(`{"format": 5, "topic-permissions": [` + entry + `]}`)); !errors.Is(err, ErrMalformed) {
			t.Errorf("a snapshot with %s: %v", entry, err)
		}
	}
}
