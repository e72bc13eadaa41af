package mirror

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/cluster/catalog"
)

// standby has a feed of a whole cluster. It has adopted everything except the user "ops".
func standby(t *testing.T) (*catalog.State, *catalog.Feed) {
	t.Helper()
	view := catalog.New()
	mirror := catalog.NewStream{VHost: "/", Name: "s", Incarnation: 1, Mirror: true}
	mirror.Replicas = append(mirror.Replicas, "n1")
	bind := func(source, to string, exchange bool) catalog.Body {
		return &catalog.Bind{VHost: "/", Source: source, Binding: catalog.Binding{To: to, ToExchange: exchange}}
	}
	for _, command := range []catalog.Body{
		&catalog.PutNode{ID: "n1", Disk: "d", Version: catalog.ReleaseOf(catalog.Version)}, &catalog.RaiseVersion{To: catalog.Version},
		&catalog.CreateVHost{Name: "/"}, &catalog.CreateVHost{Name: "v"},
		&catalog.PutUser{Name: "ops", Hash: "h"}, &catalog.SetPermission{VHost: "/", User: "ops"},
		&catalog.PutUser{Name: "app", Hash: "h"}, &catalog.SetPermission{VHost: "/", User: "app"},
		&catalog.CreateStreams{Streams: []catalog.NewStream{mirror}},
		&catalog.DeclareExchange{VHost: "/", Name: "outer", Traits: catalog.Traits{Type: catalog.Fanout}},
		&catalog.DeclareExchange{VHost: "/", Name: "inner", Traits: catalog.Traits{Type: catalog.Fanout}},
		bind("outer", "inner", true), bind("inner", "s", false),
		&catalog.CreateFeed{Feed: catalog.Feed{Name: "f", All: true, Source: catalog.FeedSource{HTTP: []string{"http://a"}}}, Adopt: true, Caller: "ops"},
		&catalog.ChangeMirror{Stream: 1, Step: catalog.MirrorAttach, Feed: "f"},
	} {
		var result catalog.Result
		if view, result, _ = view.Do(catalog.Command{Body: command}); result.Err() != nil {
			t.Fatal(result.Err())
		}
	}
	return view, view.WholeFeed()
}

func catalogOf(t *testing.T, sections string) *backup.Catalog {
	t.Helper()
	all := &backup.Catalog{}
	if err := json.Unmarshal([]byte("{"+sections+"}"), &all.Definitions); err != nil {
		t.Fatal(err)
	}
	return all
}

func TestPlanChanges_deletions(t *testing.T) {
	const (
		app    = `"users": [{"name": "app", "password_hash": "h"}], "permissions": [{"vhost": "/", "user": "app"}]`
		stream = `"queues": [{"vhost": "/", "name": "s", "type": "stream"}]`
	)
	exchanges := func(inner string) string {
		return fmt.Sprintf(`"exchanges": [{"vhost": "/", "name": "outer", "type": "fanout"}, {"vhost": "/", "name": "inner", "type": %q}]`, inner)
	}
	view, f := standby(t)
	for name, c := range map[string]struct {
		sections []string
		want     string
	}{
		"a user goes with its permission":       {nil, "user app"},
		"a password and a permission go":        {[]string{`"users": [{"name": "app"}]`}, "password app; permission app"},
		"a missing stream keeps all its routes": {[]string{app}, ""},
		"exchanges go with their bindings":      {[]string{app, stream}, "exchange inner; exchange outer"},
		"bindings go":                           {[]string{app, stream, exchanges("fanout")}, "binding inner -> s (); binding outer -> inner ()"},
		"an exchange of another type goes":      {[]string{app, stream, exchanges("topic")}, "exchange inner"},
	} {
		var got []string
		for _, i := range planChanges(view, f, catalogOf(t, strings.Join(c.sections, ","))).deletions {
			got = append(got, string(i.Kind)+" "+describeItem(i, "").Name)
		}
		if strings.Join(got, "; ") != c.want {
			t.Errorf("%s: it deletes %q, want %q", name, got, c.want)
		}
	}
}

func TestPlanChanges_givesAnEarlierUserOnlyNewPermissions(t *testing.T) {
	view, f := standby(t)
	c := planChanges(view, f, catalogOf(t, `"users": [{"name": "ops", "password_hash": "other"}],
		"permissions": [{"vhost": "/", "user": "ops"}, {"vhost": "v", "user": "ops"}],
		"topic_permissions": [{"vhost": "/", "user": "ops", "exchange": "x"}, {"vhost": "v", "user": "ops", "exchange": "x"}]`))
	var marks []Definition
	for _, i := range c.mark {
		marks = append(marks, describeItem(i, ""))
	}
	if got := fmt.Sprint(len(c.file.Users), len(c.file.Permissions), len(c.file.TopicPermissions), marks); got != "0 1 1 [{permission v ops } {topic permission v ops: x }]" {
		t.Errorf("got %s", got)
	}
}

func TestWholeReading_holdsDeletionsBackUntilTheyAreAccepted(t *testing.T) {
	var users []catalog.Item
	for i := range 2*deletionsAtOnce + 2 {
		users = append(users, catalog.Item{Kind: catalog.UserItem, Name: fmt.Sprint(i)})
	}
	for _, c := range []struct {
		gone, accepted int
		suspicion      string
		due            int
	}{{5, 0, "", 5}, {6, 0, "", 0}, {6, 6, "", 6}, {12, 6, "", 6}, {1, 0, "why", 0}, {1, 1, "why", 1}} {
		w := definitionsSync{accepted: users[:c.accepted]}
		if due := w.due(users[:c.gone], c.suspicion); len(due) != c.due || len(w.waiting) != c.gone-c.due {
			t.Errorf("%+v: %d go, and %d wait", c, len(due), len(w.waiting))
		}
	}
}

func TestPlanChanges_suspectsASourceThatWasSetUpAnew(t *testing.T) {
	view, f := standby(t)
	const stream = `"queues": [{"vhost": "/", "name": "s", "type": "stream"}]`
	restoring := catalogOf(t, stream)
	restoring.Streams = []backup.Stream{{Restoring: true}}
	for all, suspected := range map[*backup.Catalog]bool{catalogOf(t, stream): false, catalogOf(t, `"queues": []`): true, restoring: true} {
		if why := planChanges(view, f, all).suspicion; (why != "") != suspected {
			t.Errorf("%+v gives %q", all, why)
		}
	}
}

func TestPlanChanges_leavesTheRightsOfPromotedStreams(t *testing.T) {
	view, f := standby(t)
	other := catalog.NewStream{VHost: "v", Name: "s", Incarnation: 2, Mirror: true}
	other.Replicas = append(other.Replicas, "n1")
	for _, command := range []catalog.Body{
		&catalog.CreateStreams{Streams: []catalog.NewStream{other}}, &catalog.ChangeMirror{Stream: 2, Step: catalog.MirrorAttach, Feed: "f"},
		&catalog.ChangeMirror{Stream: 1, Step: catalog.MirrorPromote, Epoch: 1},
	} {
		view, _, _ = view.Do(catalog.Command{Body: command})
	}
	if gone := planChanges(view, f, catalogOf(t, "")).deletions; len(gone) > 0 {
		t.Errorf("it deletes %v", gone)
	}
	file := planChanges(view, f, catalogOf(t, `"users": [{"name": "app"}], "policies": [{"vhost": "/"}, {"vhost": "v"}],
		"permissions": [{"vhost": "/", "user": "app"}, {"vhost": "v", "user": "app"}]`)).file
	if len(file.Users) != 0 || len(file.Policies) != 1 || len(file.Permissions) != 1 || file.Permissions[0].VHost != "v" {
		t.Errorf("it imports %+v", file)
	}
}

func TestHandedOver_needsADemotion(t *testing.T) {
	view, _ := standby(t)
	for _, c := range []struct {
		command catalog.Body
		want    bool
	}{
		{&catalog.DeleteFeed{Name: "f"}, false},
		{&catalog.ChangeMirror{Stream: 1, Step: catalog.MirrorPromote, Epoch: 1}, false},
		{&catalog.ChangeMirror{Stream: 1, Step: catalog.MirrorDemote}, true},
	} {
		if view, _, _ = view.Do(catalog.Command{Body: c.command}); handedOver(view) != c.want {
			t.Errorf("after %+v it is %v", c.command, !c.want)
		}
	}
}

func TestPlanChanges_suspectsAnotherClusterWithTheSameStreams(t *testing.T) {
	view, f := standby(t)
	view, _, _ = view.Do(catalog.Command{Body: &catalog.FollowSource{Stream: 1, Home: new("first")}})
	all := catalogOf(t, `"queues": [{"vhost": "/", "name": "s", "type": "stream"}]`)
	all.Streams = []backup.Stream{{VHost: "/", Name: "s"}}
	all.Streams = append(all.Streams, backup.Stream{VHost: "/", Name: "new"}, backup.Stream{VHost: "/", Name: "newer"})
	for site, suspected := range map[string]bool{"first": false, "rebuilt": true} {
		all.Site = site
		if why := planChanges(view, f, all).suspicion; (why != "") != suspected {
			t.Errorf("%s: %q", site, why)
		}
	}
}
