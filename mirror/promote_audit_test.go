package mirror

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// wantFindings compares each finding with "severity kind: part of its text".
func wantFindings(t *testing.T, name string, got findingList, want ...string) {
	t.Helper()
	same := len(got) == len(want)
	for i := 0; same && i < len(got); i++ {
		class, part, _ := strings.Cut(want[i], ": ")
		same = class == fmt.Sprint(got[i].Severity, " ", got[i].Kind) && strings.Contains(got[i].Text, part)
	}
	if !same {
		t.Errorf("%s:\n got %+v\nwant %q", name, got, want)
	}
}

func TestStreamAudit(t *testing.T) {
	old := expiringRange{5, 15, "max-age"}
	for name, c := range map[string]struct {
		change func(*streamAudit)
		want   []string
	}{
		"level":           {func(*streamAudit) {}, nil},
		"old messages":    {func(a *streamAudit) { a.there.first = 4 }, []string{"refuses retention: lacks the offsets 4 to 9"}},
		"new messages":    {func(a *streamAudit) { a.there.next = 21 }, []string{"refuses changing: gone on to 21"}},
		"tracking chunks": {func(a *streamAudit) { a.there.next = 21; a.fromRabbit = true }, nil},
		"another offset":  {func(a *streamAudit) { a.there.offsets["c"] = 3 }, []string{`refuses offsets: "c" has 14 here and 3 there`}},
		"an own offset":   {func(a *streamAudit) { a.here.offsets["trial"] = 3 }, []string{`note offsets: "trial"`}},
		"read":            {func(a *streamAudit) { a.going = old }, []string{"note retention: max-age deletes 5 messages"}},
		"one unread":      {func(a *streamAudit) { a.going = expiringRange{6, 16, "max-age"} }, []string{`refuses retention: unread by "c"; --lift-max-age`}},
		"a rehearsal beside a running consumer": {func(a *streamAudit) {
			a.rehearsing = true
			a.copied = storedOffsets{"c": 14}
			a.there.offsets = storedOffsets{"c": 17, "new": 2}
		}, nil},
		"a rehearsal after a change here": {func(a *streamAudit) {
			a.rehearsing = true
			a.copied = storedOffsets{"c": 3}
			a.there.offsets["c"] = 3
		}, []string{`refuses offsets: "c" has 14 here and 3 there`}},
		"a start there, an offset here": {func(a *streamAudit) { a.there.offsets["c"] = tracking.AtStart }, []string{`refuses offsets: "c" has 14 here and the start there`}},
		"a start there, the oldest message here": {func(a *streamAudit) {
			a.there.offsets["c"] = tracking.AtStart
			a.here.offsets["c"] = 9
		}, nil},
		"a start that was deleted here": {func(a *streamAudit) {
			a.there.offsets["new"] = tracking.AtStart
			a.copied = storedOffsets{"new": tracking.AtStart}
		}, []string{`refuses offsets: "new" has none here and the start there`}},
		"a binding's start there, an offset here": {func(a *streamAudit) {
			a.there.offsets = storedOffsets{tracking.StartName("c"): tracking.AtStart}
		}, []string{`refuses offsets: "c" has 14 here and the start there`}},
		"a binding's start there, a rewind here": {func(a *streamAudit) {
			a.there.offsets = storedOffsets{tracking.StartName("c"): tracking.AtStart}
			a.copied = a.there.offsets
			a.here.offsets["c"] = tracking.AtStart
		}, nil},
		"a binding's start beside an offset": {func(a *streamAudit) { a.there.offsets[tracking.StartName("c")] = tracking.AtStart }, nil},
		"a consumer at the start": {func(a *streamAudit) {
			a.going = old
			a.here.offsets["new"] = tracking.AtStart
		}, []string{`refuses retention: unread by "new"`}},
		"a consumer with only a remembered start": {func(a *streamAudit) {
			a.going = old
			a.here.offsets[tracking.StartName("java")] = 11
			a.there.offsets = a.here.offsets
		}, []string{`refuses retention: unread by "java"`}},
		"a start that an offset has replaced": {func(a *streamAudit) {
			a.going = old
			a.here.offsets[tracking.StartName("c")] = tracking.AtStart
		}, []string{"note retention: max-age deletes 5 messages"}},
		"the highest number": {func(a *streamAudit) {
			a.going = old
			a.here.offsets["c"] = 1<<64 - 1
			a.there.offsets = a.here.offsets
		}, []string{`refuses retention: unread by "c"`}},
		"lifted, and still too large": {func(a *streamAudit) {
			a.going = expiringRange{10, 20, "max-age"}
			a.goingLifted = expiringRange{7, 17, "max-length-bytes"}
			a.liftMaxAge = true
		}, []string{"note retention: keeps 3 messages", "refuses retention: max-length-bytes deletes 7 messages"}},
	} {
		a := &streamAudit{stream: &catalog.Stream{}, asked: true, here: logState{first: 10, next: 20, offsets: storedOffsets{"c": 14}}, there: logState{first: 10, next: 20, offsets: storedOffsets{"c": 14}}}
		c.change(a)
		got, lifts := a.run()
		wantFindings(t, name, got, c.want...)
		if lifts != a.liftMaxAge {
			t.Errorf("%s: lifts is %v", name, lifts)
		}
	}
}

const auditedSource = `{"vhosts": [{"name": "/"}],
 "users": [{"name": "app", "tags": []}],
 "permissions": [{"user": "app", "vhost": "/", "configure": "", "write": "^(?!secret)", "read": "^orders$"}],
 "queues": [{"name": "orders", "vhost": "/", "type": "stream"}],
 "exchanges": [{"name": "in", "vhost": "/", "type": "fanout"}, {"name": "events", "vhost": "/", "type": "topic"}],
 "bindings": [{"source": "in", "vhost": "/", "destination": "events", "destination_type": "exchange"},
  {"source": "events", "vhost": "/", "destination": "orders", "destination_type": "queue", "routing_key": "k"}]}`

// auditedCluster has imported auditedSource.
func auditedCluster(t *testing.T, more ...catalog.Body) *catalog.State {
	state := catalog.New()
	do := func(body catalog.Body) {
		next, result, _ := state.Do(catalog.Command{At: chunk.Timestamp(time.Now().UnixMilli()), Body: body})
		state = next
		if result.Err() != nil {
			t.Fatalf("%T: %v", body, result.Err())
		}
	}
	file, _ := definitions.Parse([]byte(auditedSource))
	do(&catalog.RaiseVersion{To: catalog.Version})
	do(&catalog.CreateVHost{Name: "/"})
	do(&catalog.PutNode{ID: "n1", Disk: "d", Version: catalog.ReleaseOf(catalog.Version)})
	do(&catalog.PutUser{Name: "app"})
	permission, _ := definitions.TranslatePermission(state, file.Permissions[0])
	do(permission)
	orders := catalog.NewStream{VHost: "/", Name: "orders", Incarnation: 1}
	orders.Replicas = append(orders.Replicas, "n1")
	do(&catalog.CreateStreams{Streams: []catalog.NewStream{orders}})
	for _, x := range file.Exchanges {
		do(&catalog.DeclareExchange{VHost: "/", Name: x.Name, Traits: x.Declaration().Traits()})
	}
	for _, b := range file.Bindings {
		bind, _ := b.Declaration().Command(state, "/")
		do(bind)
	}
	for _, body := range more {
		do(body)
	}
	return state
}

func TestAudit(t *testing.T) {
	keys := catalog.TopicPermission{VHost: "/", User: "app", Exchange: "events", Keys: catalog.KeyPatterns{Write: "^k"}}
	for name, c := range map[string]struct {
		there string // replaces sections of auditedSource
		here  catalog.Body
		want  []string
	}{
		"equal":           {},
		"a lost exchange": {here: &catalog.DeleteExchange{VHost: "/", Name: "in"}, want: []string{`refuses routes: exchange "in" is missing`, `refuses routes: "in -> exchange events ()" is missing`}},
		"another type":    {there: `"exchanges": [{"name": "events", "vhost": "/", "type": "fanout"}]`, want: []string{`refuses routes: exchange "events" can't be copied`}},
		"an unused one":   {there: `"exchanges": [{"name": "x", "vhost": "/", "type": "headers"}]`, want: []string{`note routes: "x" can't be copied`}},
		"an own binding":  {here: &catalog.Bind{VHost: "/", Source: "amq.topic", Binding: catalog.Binding{To: "orders"}}, want: []string{"note routes: only this cluster binds"}},
		"a queue beside it": {there: `"bindings": [{"vhost": "/", "source": "amq.topic", "destination": "orders", "destination_type": "queue"},
			{"vhost": "/", "source": "amq.topic", "destination": "jobs", "destination_type": "queue"}]`, here: &catalog.Bind{VHost: "/", Source: "amq.topic", Binding: catalog.Binding{To: "orders"}},
			want: []string{`refuses routes: "jobs"`, "note routes: only this cluster binds", "note routes: only this cluster binds"}},
		"a routing policy": {there: `"policies": [{"name": "p", "vhost": "/", "pattern": ".", "definition": {"alternate-exchange": "in"}}]`, want: []string{`refuses routes: policy "p" is missing`}},
		"a shorter limit":  {here: &catalog.SetRetention{VHost: "/", Name: "orders", Incarnation: 1, Change: catalog.RetentionChange{MaxAge: new("1h")}}, want: []string{"refuses retention: keeps less"}},
		"a longer limit":   {there: `"policies": [{"name": "p", "vhost": "/", "pattern": ".", "definition": {"max-age": "1h"}}]`, want: []string{"note retention: keeps more", `note retention: policy "p" is missing`}},
		"a shovel":         {there: `"parameters": [{"name": "s", "vhost": "/", "component": "shovel"}]`, want: []string{`note left-out: "shovel"`}},
		"a classic queue":  {there: `"queues": [{"name": "orders", "vhost": "/", "type": "stream"}, {"name": "jobs", "vhost": "/"}]`, want: []string{`note left-out: "jobs"`}},
		"a new stream":     {there: `"queues": [{"name": "orders", "vhost": "/", "type": "stream"}, {"name": "new", "vhost": "/", "type": "stream"}]`, want: []string{"refuses changing: no mirror yet"}},
		"no user":          {here: &catalog.DeleteUser{Name: "app"}, want: []string{"refuses rights: none here"}},
		"guest/guest": {there: `"users": [{"name": "app"}, {"name": "guest", "password": "guest"}],
			"permissions": [{"vhost": "/", "user": "guest", "read": ".*"}]`, want: []string{"note rights: guest has the password guest", "note rights: none on the source"}},
		"another guest": {there: `"users": [{"name": "app"}, {"name": "guest", "password": "other"}],
			"permissions": [{"vhost": "/", "user": "guest", "read": ".*"}]`, want: []string{"refuses rights: none here", "note rights: none on the source"}},
		"no password":       {there: `"users": [{"name": "app", "password_hash": "h", "tags": ["monitoring"]}]`, want: []string{"refuses rights: no password here", "note rights: tags"}},
		"narrower":          {here: &catalog.SetPermission{VHost: "/", User: "app", Write: "^(orders|amq|events)", Read: "^orders$"}, want: []string{`refuses rights: may write "in" on the source`}},
		"wider":             {here: &catalog.SetPermission{VHost: "/", User: "app", Write: ".*", Read: "^orders$"}, want: []string{`note rights: write pattern ".*" here`}},
		"revoked there":     {there: `"permissions": []`, want: []string{"note rights: none on the source"}},
		"limited keys here": {here: &catalog.SetTopicPermission{Permission: keys}, want: []string{"refuses rights: topic permission"}},
		"all keys here":     {there: `"topic_permissions": [{"user": "app", "vhost": "/", "exchange": "events"}]`, want: []string{"note rights: every key"}},
	} {
		file, _ := definitions.Parse([]byte(auditedSource))
		changed, err := definitions.Parse([]byte("{" + c.there + "}"))
		if err != nil {
			t.Fatal(err)
		}
		overlay(file, changed)
		a := &audit{here: auditedCluster(t), feed: &catalog.Feed{VHost: "/", Source: catalog.FeedSource{VHost: "/"}}, now: time.Now()}
		if c.here != nil {
			a.here = auditedCluster(t, c.here)
		}
		all := &backup.Catalog{Definitions: file, Streams: []backup.Stream{{VHost: "/", Name: "orders", Mirror: true}}}
		if a.there, err = choose(all, a.feed, nil); err != nil {
			t.Fatal(err)
		}
		orders, _ := a.here.Stream("/", "orders")
		a.promoted = []*catalog.Stream{orders}
		wantFindings(t, name, a.run(), c.want...)
	}
}

func TestAudit_groups(t *testing.T) {
	const refusal = `refuses rights: may use the Kafka groups "^app$" here`
	for name, c := range map[string]struct {
		here, there          admin.Permission
		rabbit, withoutKafka bool
		want                 []string
	}{
		"equal":               {here: admin.Permission{Groups: "^app$"}, there: admin.Permission{Groups: "^app$"}},
		"all in two ways":     {here: admin.Permission{Groups: ".*"}},
		"made by hand here":   {here: admin.Permission{Groups: "^app$"}, want: []string{refusal}},
		"other groups":        {here: admin.Permission{Groups: "^app$"}, there: admin.Permission{Groups: "^billing$"}, want: []string{refusal}},
		"wider":               {there: admin.Permission{Groups: "^app$"}, want: []string{`note rights: groups ".*" here`}},
		"writes to all":       {here: admin.Permission{Groups: "^app$", Write: ".*"}, there: admin.Permission{Write: ".*"}},
		"a move":              {here: admin.Permission{Groups: "^app$"}, rabbit: true},
		"only stream clients": {here: admin.Permission{Groups: "^app$"}, withoutKafka: true},
	} {
		node := &catalog.PutNode{ID: "n1", Disk: "d", Version: catalog.ReleaseOf(catalog.Version)}
		if !c.withoutKafka {
			node.Endpoints.Kafka = "n1:9092"
		}
		here := &catalog.SetPermission{VHost: "/", User: "app", Write: c.here.Write, Read: "^orders$", Groups: c.here.Groups}
		a := &audit{here: auditedCluster(t, node, here), feed: &catalog.Feed{}, now: time.Now().Add(48 * time.Hour)}
		if c.rabbit {
			a.feed.Source.Rabbit = []string{"rabbit:5552"}
		}
		a.permission("/", admin.Permission{User: "app", Write: c.there.Write, Read: "^orders$", Groups: c.there.Groups}, []string{"orders"})
		wantFindings(t, name, a.findingList, c.want...)
	}
}

func TestAudit_ofOneVirtualHostOfAWholeCluster(t *testing.T) {
	feed := &catalog.CreateFeed{Feed: catalog.Feed{Name: "dr", All: true, Source: catalog.FeedSource{HTTP: []string{"http://a"}}}}
	a := &audit{here: auditedCluster(t, feed, &catalog.PutUser{Name: "revoked"}), feed: &feed.Feed, vhost: "/", unmirrored: map[qualifiedName]string{{"/", "orders"}: "its name is taken"}}
	file, _ := definitions.Parse([]byte(auditedSource))
	a.there, _ = choose(&backup.Catalog{Definitions: file}, a.feed, nil)
	wantFindings(t, "the last one", a.run(), "refuses left-out: its name is taken", `note rights: user "revoked" exists only here`)
	a.findingList = nil
	a.promoted = []*catalog.Stream{{VHost: "/", Name: "other"}}
	wantFindings(t, "another one", a.run()[1:2], "refuses left-out: its name is taken")
}

func TestAudit_refusesWhileRevocationsWait(t *testing.T) {
	for name, c := range map[string]struct {
		users, exchanges int // deleted on the source
		want             []string
	}{
		"a user among many deletions": {users: 1, exchanges: deletionsAtOnce, want: []string{`refuses rights: "gone0"`}},
		"no user":                     {exchanges: deletionsAtOnce + 1},
	} {
		feed := &catalog.CreateFeed{Feed: catalog.Feed{Name: "dr", All: true, Source: catalog.FeedSource{HTTP: []string{"http://a"}}}}
		copied := &catalog.MarkItems{Feed: "dr"}
		commands := []catalog.Body{feed, copied}
		for i := range c.users {
			user := fmt.Sprint("gone", i)
			commands = append(commands, &catalog.PutUser{Name: user})
			copied.Mark = append(copied.Mark, catalog.Item{Kind: catalog.UserItem, Name: user})
		}
		file, _ := definitions.Parse([]byte(auditedSource))
		for i := range c.exchanges {
			exchange := fmt.Sprint("x", i)
			commands = append(commands, &catalog.DeclareExchange{VHost: "/", Name: exchange, Traits: file.Exchanges[0].Declaration().Traits()})
			copied.Mark = append(copied.Mark, catalog.Item{Kind: catalog.ExchangeItem, VHost: "/", Name: exchange})
		}
		a := &audit{here: auditedCluster(t, commands...), feed: &feed.Feed}
		a.there, _ = choose(&backup.Catalog{Definitions: file}, a.feed, nil)
		wantFindings(t, name, without(a.run(), func(f Finding) bool { return f.Kind != KindRights || !f.Blocks() }), c.want...)
	}
}

// overlay gives a file the sections that another one has.
func overlay(file, with *definitions.File) {
	to, from := reflect.ValueOf(file).Elem(), reflect.ValueOf(with).Elem()
	for i := range from.NumField() {
		if f := from.Field(i); f.Kind() == reflect.Slice && !f.IsNil() {
			to.Field(i).Set(f)
		}
	}
}

// A demoted stream's old leader can confirm messages until the next one is recorded.
func TestAudit_waitsForTheLeaderOfADemotedSource(t *testing.T) {
	orders := &catalog.Stream{VHost: "/", Name: "orders"}
	a := &audit{promoted: []*catalog.Stream{orders}, clients: &clients{}, there: &sourceListing{all: &backup.Catalog{}}}
	a.demotions(map[qualifiedName]*listedStream{qualifiedNameOf(orders): {mirrored: true}})
	wantFindings(t, "without a leader", a.findingList, "refuses changing: has not yet replaced the leader")
	a.findingList = nil
	a.demotions(map[qualifiedName]*listedStream{qualifiedNameOf(orders): {mirrored: true, home: "a third site"}})
	wantFindings(t, "a mirror", a.findingList, "note writable: a mirror too")
}

// The answers are those of RabbitMQ 4.2.
func TestAudit_asksRabbitMQForPublishers(t *testing.T) {
	const publishers = `[{"connection_details": [], "queue": {"name": "orders", "vhost": "/"}}, {"connection_details": [], "queue": {"name": "other", "vhost": "/"}}]`
	const connections = `[{"name": "a", "user": "reader", "vhost": "/", "protocol": "stream"}, {"name": "b", "user": "reader", "vhost": "/", "protocol": "AMQP 0-9-1"},
		{"name": "c", "user": "mover", "vhost": "/", "protocol": "stream", "user_provided_name": "millrace mirror old"}]`
	for name, c := range map[string]struct {
		statsOff   bool
		publishers string
		want       []string
	}{
		"listed":         {false, publishers, []string{"refuses publisher: still has a publisher", "note publisher: (b)"}},
		"no statistics":  {true, "[]", []string{"note unknown: statistics are off", "note publisher: (a)", "note publisher: (b)"}},
		"no plugin":      {false, "", []string{"note unknown: rabbitmq_stream_management", "note publisher: (a)", "note publisher: (b)"}},
		"another answer": {false, "{}", []string{"note unknown: not the expected JSON"}},
	} {
		overview, _ := json.Marshal(map[string]bool{"disable_stats": c.statsOff})
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			answer := map[string]string{"/api/overview": string(overview), "/api/stream/publishers": c.publishers, "/api/connections": connections}[r.URL.Path]
			if answer == "" {
				w.WriteHeader(http.StatusNotFound)
			}
			fmt.Fprint(w, answer)
		}))
		defer server.Close()
		f := &catalog.Feed{VHost: "/", Source: catalog.FeedSource{HTTP: []string{server.URL}, Rabbit: []string{RabbitScheme + "://127.0.0.1:1"}, VHost: "/", User: "mover"}}
		from, err := newSource(f, &memory{})
		if err != nil {
			t.Fatal(err)
		}
		orders := &catalog.Stream{VHost: "/", Name: "orders"}
		file, _ := definitions.Parse([]byte(`{"permissions": [{"user": "reader", "vhost": "/", "read": ".*"}]}`))
		a := &audit{feed: f, promoted: []*catalog.Stream{orders}, there: &sourceListing{all: &backup.Catalog{Definitions: file}}}
		a.clients = a.clientsOf(t.Context(), from)
		a.publishers(map[qualifiedName]*listedStream{qualifiedNameOf(orders): {}})
		wantFindings(t, name, a.findingList, c.want...)
	}
}

// A report shortens a long list of findings, but keeps one that refuses the promotion.
func TestFindings_areBoundedWithoutHidingARefusal(t *testing.T) {
	var list findingList
	for range findingsMax + 2 {
		list.add(Refuses, KindRoutes, qualifiedName{}, "lost")
	}
	list.add(Refuses, KindRights, qualifiedName{}, "locked out")
	p := Promotion{Findings: list.bounded().judged(&Request{Accept: []Kind{KindRoutes}})}
	if err := p.Refusal(); len(p.Findings) != findingsMax+2 || err == nil || !strings.HasSuffix(err.Error(), "promoted: locked out") {
		t.Errorf("%d findings, and %v", len(p.Findings), err)
	}
}
