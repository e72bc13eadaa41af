//go:build cases

package management

import (
	"encoding/json"
	"maps"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// managementCalls returns each call of the management port with the least tag that it
// needs. They come from the docs, which a test of admin/management compares with the routes.
func managementCalls(t *testing.T) map[string]string {
	t.Helper()
	page, err := os.ReadFile("../../../docs/reference/management.md")
	tags := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| ([A-Z, ]+) \\| (`.*`) \\| (\\w+) \\|").FindAllStringSubmatch(string(page), -1) {
		for method := range strings.SplitSeq(row[1], ", ") {
			for path := range strings.SplitSeq(row[2], ", ") {
				tags[method+" "+strings.Trim(path, "`")] = row[3]
			}
		}
	}
	if len(tags) < 70 {
		t.Fatalf("the docs list only %d calls: %v", len(tags), err)
	}
	return tags
}

// Each call needs its tag, and none tells a tenant about another virtual host or changes it.
func TestTenants_onTheManagementPort(t *testing.T) {
	t.Parallel()
	w := startTenants(t)
	w.user("watcher", "monitoring")
	as := func(user string) manager { return manager{t, w.node, user} }
	guest, bob := as("guest"), as("bob")
	guest.want(201, "PUT stream/super-streams/vault/vault-super", `{"partitions": 1}`)
	guest.want(204, "PUT vhost-limits/vault/max-queues", `{"value": 9}`)
	for _, vhost := range []string{"shop", "vault"} {
		conn := w.connect("eve-vault", vhost)
		_, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: vhost + "-orders"})
		harness.Must(t, err)
		_, err = conn.Subscribe(t.Context(), client.ConsumerConfig{Stream: vhost + "-orders", Offset: wire.OffsetSpec{Type: wire.OffsetNext}, Deliver: func(*client.Delivery) {}})
		harness.Must(t, err)
	}
	state := func() string { return guest.get("definitions") + guest.get("connections") }
	before := state()
	theirs := url.PathEscape(strings.Split(guest.get("stream/connections/shop?columns=name"), `"`)[3])
	port := w.node.Stream[strings.LastIndex(w.node.Stream, ":")+1:]
	tooLow := map[string]string{"management": "eve-vault", "policymaker": "bob", "monitoring": "bob", "administrator": "watcher"}
	for call, tag := range managementCalls(t) {
		in := func(vhost string) string {
			return strings.NewReplacer("{vhost}", vhost, "{stream}", vhost+"-orders", "{exchange}", vhost+"-super", "{name}", theirs, "{port}", port, "{protocol}", "stream", "{", "", "}", "").Replace(call)
		}
		as("").want(401, in("shop"), "")
		as(tooLow[tag]).want(403, in("shop"), "", tag)
		if tag != "management" {
			continue
		}
		if strings.Contains(call, "{vhost}") {
			bob.want(404, in("vault"), streamQueue, strings.ReplaceAll(bob.want(404, in("nosuch"), streamQueue), "nosuch", "vault"))
		}
		if strings.HasPrefix(call, "GET") || strings.Contains(call, "{name}") {
			if status, answer := bob.send(in("shop"), ""); status != 200 && status != 404 || strings.Contains(answer, "vault") {
				t.Errorf("%s tells bob %d %s", call, status, answer)
			}
		}
	}
	as("").want(401, "GET no/such/call", "")
	bob.get("overview", `"connections":0,"consumers":0,"exchanges":3,"queues":1`)
	bob.get("queues/shop/shop-orders", `"consumer_details":[],"consumers":1`)
	as("watcher").get("stream/consumers", "eve-vault")
	as("watcher").want(403, "DELETE queues/vault/vault-orders", "")
	as("watcher").want(403, "DELETE connections/"+theirs, "")
	as("watcher").want(403, "DELETE connections/username/eve-vault", "")
	bob.get("connections/username/eve-vault", "[]")
	if status, answer := w.ask("watcher", "POST", w.node.HTTP+"/api/v1/definitions"); status != 403 {
		t.Errorf("an import without the administrator tag: %d %s", status, answer)
	}
	if after := state(); after != before {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
}

// Each odd name goes into every place of every call. Things of that name are created, read
// and deleted, and nothing else changes.
func TestNames_onTheManagementPort(t *testing.T) {
	t.Parallel()
	w := rig.NewWorld(t, harness.Start(t))
	m, calls := manager{t, w.Node, "guest"}, slices.Sorted(maps.Keys(managementCalls(t)))
	calls = slices.DeleteFunc(calls, func(call string) bool { // these take no names that a user has chosen
		return strings.Contains(call, "health/checks/") || strings.Contains(call, "{flag}")
	})
	const policy = `{"pattern": "", "definition": {"max-age": "1D"}}`
	before, exported := w.Contents(), m.get("definitions")
	for _, name := range odd {
		key := strings.NewReplacer("{key}", rig.InPath(url.QueryEscape(name)), "{limit}", "max-connections")
		fill := func(call string) string {
			return placeOfName.ReplaceAllLiteralString(key.Replace(call), rig.InPath(name))
		}
		topic, _ := json.Marshal(map[string]string{"exchange": name})
		steps := [][2]string{
			{"PUT vhosts/{vhost}"}, {"PUT users/{user}", "{}"}, {"PUT permissions/{vhost}/{user}", "{}"},
			{"PUT topic-permissions/{vhost}/{user}", string(topic)},
			{"PUT vhost-limits/{vhost}/{limit}", `{"value": 1}`}, {"PUT user-limits/{user}/{limit}", `{"value": 1}`},
			{"PUT queues/{vhost}/{stream}", streamQueue}, {"PUT stream/super-streams/{vhost}/{exchange}", `{"partitions": 1}`},
			{"PUT exchanges/{vhost}/{exchange}", directExchange}, {"POST bindings/{vhost}/e/{exchange}/q/{stream}", messageTo(name)},
			{"POST bindings/{vhost}/e/{exchange}/e/{destination}", messageTo(name)},
			{"POST exchanges/{vhost}/{exchange}/publish", messageTo(name)}, {"POST definitions/{vhost}", "{}"},
			{"PUT policies/{vhost}/{policy}", policy}, {"PUT operator-policies/{vhost}/{policy}", policy}, {"POST vhosts/{vhost}/deletion/protection"},
		}
		for _, call := range calls {
			if placeOfName.MatchString(call) && (strings.HasPrefix(call, "GET") || strings.Contains(call, "{name}")) {
				steps = append(steps, [2]string{call})
			}
		}
		steps = append(steps, [2]string{"DELETE topic-permissions/{vhost}/{user}/{exchange}"}, [2]string{"PUT topic-permissions/{vhost}/{user}", string(topic)})
		for path := range strings.FieldsSeq(`bindings/{vhost}/e/{exchange}/q/{stream}/{key} bindings/{vhost}/e/{exchange}/e/{destination}/{key}
			exchanges/{vhost}/{exchange} queues/{vhost}/{stream}
			policies/{vhost}/{policy} operator-policies/{vhost}/{policy} vhosts/{vhost}/deletion/protection
			topic-permissions/{vhost}/{user} connections/username/{user}
			user-limits/{user}/{limit} vhost-limits/{vhost}/{limit} permissions/{vhost}/{user} users/{user} vhosts/{vhost}`) {
			steps = append(steps, [2]string{"DELETE " + path})
		}
		for _, step := range steps {
			exists := rig.ValidName(name) && !strings.Contains(step[0], "{name}") && !strings.Contains(step[0], "{node}")
			if strings.Contains(step[0], "connections/username/") && !exists {
				continue // any name has an empty list
			}
			if status, answer := m.send(fill(step[0]), step[1]); status >= 500 || exists != (status < 300) {
				t.Errorf("%s: %d %s", fill(step[0]), status, answer)
			}
		}
		for _, call := range calls {
			if placeOfName.MatchString(call) && !slices.ContainsFunc(steps, func(step [2]string) bool { return step[0] == call }) {
				t.Fatalf("%s takes a name: add it to this test", call)
			}
		}
		if got := rig.Changed(before, w.Contents()); len(got) > 0 || m.get("definitions") != exported {
			t.Fatalf("the calls with %q changed other things: %s", name, got)
		}
	}
}

// Every way of creating streams counts against stream.streams_per_node.
func TestTenants_streamQuotaOnBothPorts(t *testing.T) {
	t.Parallel()
	w := startTenants(t, "MILLRACE_STREAM__STREAMS_PER_NODE=3") // two streams exist
	bob, conn := manager{t, w.node, "bob"}, w.connect("bob", "shop")
	bob.want(400, "PUT stream/super-streams/shop/a", `{"partitions": 2}`, "streams_per_node")
	bob.want(201, "PUT stream/super-streams/shop/a", `{"partitions": 1}`)
	bob.want(400, "PUT queues/shop/fourth", streamQueue, "streams_per_node")
	bob.want(204, "PUT queues/shop/shop-orders", streamQueue)
	wantSuper := func(name string, partitions []string, want wire.ResponseCode) {
		t.Helper()
		if err := conn.CreateSuperStream(t.Context(), name, partitions, partitions, nil); client.Code(err) != want {
			t.Errorf("super stream %s: %v, want %v", name, err, want)
		}
	}
	wantSuper("shop-orders", []string{"fourth"}, wire.CodePreconditionFailed) // a stream has this name
	wantSuper("a", []string{"a-0"}, wire.CodeStreamAlreadyExists)

	bob.want(201, "PUT exchanges/shop/b", directExchange)
	bob.want(201, "PUT exchanges/shop/c", directExchange)
	bob.want(400, "PUT exchanges/shop/d", directExchange, "3 super streams")
	wantSuper("d", nil, wire.CodePreconditionFailed)
	manager{t, w.node, "guest"}.want(201, "PUT queues/shop/fourth", streamQueue)
}
