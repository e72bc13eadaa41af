//go:build cases

package backups

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
)

// Each seed fills a cluster through its three ports, with no regard for what they should accept.
// Whatever they do accept must come back from a backup. RESTORE_SEEDS sets the number of seeds.
func TestRestore_whateverTheClusterAccepted(t *testing.T) {
	t.Parallel()
	seeds, err := strconv.Atoi(cmp.Or(os.Getenv("RESTORE_SEEDS"), "2"))
	harness.Must(t, err)
	for seed := 1; seed <= seeds; seed++ {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			nodes := 1
			if seed%5 == 0 {
				nodes = 3
			}
			old, folder := startFor(t, nodes), t.TempDir()
			g := &generator{operator: old, Rand: rand.New(rand.NewPCG(uint64(seed), 0)), accepted: map[string]int{}}
			g.generate()
			t.Log("accepted:", g.accepted)
			if seed == 1 && g.accepted["stream with a policy's limit"] == 0 {
				t.Error("the first seed no longer gives any stream a limit by a policy")
			}
			want := old.contents()
			old.run("backup", folder)
			fresh := startFor(t, nodes)
			fresh.run("restore --dry-run", folder)
			fresh.run("restore", folder)
			got := fresh.contents()
			for _, what := range slices.Sorted(maps.Keys(want)) {
				if got[what] != want[what] {
					t.Errorf("R3: %.300s:\n got %.2000s\nwant %.2000s", what, got[what], want[what])
				}
			}
			same(t, "R3: entries", len(got), len(want))
		})
	}
}

func startFor(t *testing.T, nodes int) operator {
	if nodes == 1 {
		return operator{t, harness.Start(t)}
	}
	return operator{t, harness.StartCluster(t, nodes).Nodes[0]}
}

// generator makes random requests, and counts those that succeed.
type generator struct {
	operator
	*rand.Rand
	accepted map[string]int
}

func pick[T any](g *generator, from ...T) T { return from[g.IntN(len(from))] }

// name joins pieces that mean something to JSON, URLs, paths, shells or the reports of an import.
func (g *generator) name() string {
	var name string
	for range 1 + g.IntN(3) {
		name += pick(g, "a", "A", "b", " ", ".", "..", "/", "%2F", "+", "?x=#", ",", ": ", " -> ", " (", ")", `"`, `\`, `\ufffd`, "\ufffd", "<&>",
			"-o", "é", "e\u0301", "日本", "\u2028", "\ufeff", "😀", "null", "0", "{{", "$'", "*")
	}
	switch g.IntN(20) {
	case 0, 1:
		name += strings.Repeat("n", pick(g, 255, 255, 256)-len(name))
	case 2:
		name = pick(g, "amq.", "\n", "\xff", "\x00") + name
	}
	return name
}

func (g *generator) count(what string, err error) bool {
	if err == nil {
		g.accepted[what]++
	}
	return err == nil
}

// api calls a path of /api/v1 whose names may be anything.
func (g *generator) api(what, method string, body any, path string, names ...string) bool {
	return g.count(what, g.Call(method, admin.InQuery(method, withNames(path, names...)), body, nil))
}

// manage calls the management port.
func (g *generator) manage(what, method string, body any, path string, names ...string) bool {
	port := harness.Node{HTTP: g.Management}
	return g.count(what, port.Call(method, withNames(path, names...), body, nil))
}

func withNames(path string, names ...string) string {
	for _, name := range names {
		path = strings.Replace(path, "{}", url.PathEscape(name), 1)
	}
	return path
}

type object = map[string]any

func (g *generator) generate() {
	vhosts := []string{"/"}
	for range 2 {
		name := strings.ToValidUTF8(g.name(), "\ufffd") // as the JSON of the request has it
		if g.api("virtual host", "POST", admin.NewVHost{Name: name}, "/api/v1/vhosts") {
			vhosts = append(vhosts, name)
			g.manage("description", "PUT", object{"description": g.name(), "tags": g.name()}, "/api/vhosts/{}", name)
		}
	}
	for _, vhost := range vhosts {
		g.addPolicy(vhost)
		g.addStreams(vhost)
		g.addPolicy(vhost)
		if g.IntN(2) == 0 { // a limit may be below what exists
			g.api("limit", "PUT", object{"max-queues": pick[int64](g, 0, 1, math.MaxInt64), "max-connections": 100}, "/api/v1/vhosts/{}/limits", vhost)
		}
	}
	for range 5 {
		g.addUser(vhosts)
	}
	for _, s := range g.streams() {
		if s.Sources["max-age"].Policy != "" || s.Sources["max-length-bytes"].Policy != "" {
			g.count("stream with a policy's limit", nil)
		}
	}
}

func (g *generator) addUser(vhosts []string) {
	name, tags := g.name(), slices.DeleteFunc(slices.Clone(admin.Tags), func(string) bool { return g.IntN(3) > 0 })
	secret := pick(g, admin.Secret{}, admin.Secret{Password: g.name()}, admin.Secret{Hash: strings.Repeat("A", 48)},
		admin.Secret{Hash: strings.Repeat("B", 90) + "A=", Algorithm: "rabbit_password_hashing_sha512"})
	if g.IntN(2) == 0 {
		g.api("user", "POST", admin.NewUser{Name: name, Tags: tags, Secret: secret}, "/api/v1/users")
	} else {
		g.manage("user", "PUT", object{"tags": strings.Join(append(tags, pick(g, "", "impersonator")), ","), "password_hash": strings.Repeat("C", 48)}, "/api/users/{}", name)
	}
	g.api("limit", "PUT", object{pick(g, "max-connections", "max-channels"): pick[int64](g, 0, 7, math.MaxInt64)}, "/api/v1/users/{}/limits", name)
	for _, vhost := range vhosts {
		patterns := object{"configure": g.pattern(), "write": g.pattern(), "read": g.pattern()}
		if g.IntN(2) == 0 {
			g.api("permission", "PUT", patterns, "/api/v1/permissions/{}/{}", vhost, name)
		} else {
			g.manage("permission", "PUT", patterns, "/api/permissions/{}/{}", vhost, name)
		}
	}
}

// addPolicy may add a policy that governs streams, or one that they pass over.
func (g *generator) addPolicy(vhost string) {
	definition := pick(g, object{"max-age": "30D"}, object{"max-length-bytes": int64(1<<53 + 1)}, object{"max-age": "2Y", "max-length-bytes": 200_000_000},
		object{"max-age": "1D", "overflow": g.name()}, object{g.name(): []any{1.5, nil}})
	pattern, applyTo, priority := pick(g, ".*", g.pattern()), pick(g, "all", "queues", "streams", "exchanges"), pick(g, -1, 0, 7)
	if g.IntN(2) == 0 {
		g.manage("policy", "PUT", object{"pattern": pattern, "apply-to": applyTo, "priority": priority, "definition": definition},
			"/api/"+pick(g, "policies", "operator-policies")+"/{}/{}", vhost, g.name())
		return
	}
	g.api("policy", "POST", object{
		"vhost": vhost, "name": pick(g, "limits", g.name()), "operator": g.IntN(2) == 0, "pattern": pattern, "apply_to": applyTo,
		"priority": priority, "definition": definition, "shorten_retention": true,
	}, admin.PoliciesPath+"/set")
}

func (g *generator) pattern() string {
	return pick(g, "", ".*", "^$", `^(?!amq\.).*`, `(?P<n>\pL+)\z`, `(?i)^a|\Q.\E`, "\x00\n", strings.Repeat("(a|b)", 1000), g.name())
}

// arguments never let retention delete a message during the test.
func (g *generator) arguments() map[string]string {
	arguments := map[string]string{}
	for _, choices := range [][]string{
		{"max-age", "1Y", "007D", "36h", "9000000000s"},
		{"max-length-bytes", "+100000000", "9007199254740993", "9223372036854775807", "18446744073709551615"},
		{"stream-max-segment-size-bytes", "1", "3000000000"},
		{"initial-cluster-size", "1", "2", "9223372036854775807"},
		{"queue-leader-locator", "client-local", "least-leaders"},
		{"stream-filter-size-bytes", "16", "255"},
		{g.name(), g.name(), "1e3", ""},
	} {
		if g.IntN(3) == 0 {
			arguments[choices[0]] = pick(g, choices[1:]...)
		}
	}
	return arguments
}

func (g *generator) key() string {
	return pick(g, g.name(), g.name(), "", "\x00\n", "\xff", strings.Repeat("k", pick(g, 255, 256, math.MaxInt16)), strings.Repeat("\x00", math.MaxInt16))
}

func (o operator) connectTo(vhost string) *client.Conn {
	conn, err := client.Dial(o.t.Context(), client.Config{Addr: o.Stream, VirtualHost: vhost})
	harness.Must(o.t, err)
	o.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (g *generator) addStreams(vhost string) {
	ctx, conn := g.t.Context(), g.connectTo(vhost)
	for range 2 {
		g.count("stream", conn.Create(ctx, g.name(), g.arguments()))
	}
	g.manage("stream", "PUT", object{"durable": true, "arguments": object{"x-queue-type": "stream", "x-max-age": "7D"}}, "/api/queues/{}/{}", vhost, g.name())

	// The first two bindings print alike, unless their parts are quoted.
	super, a, b, c := g.name(), g.name(), g.name(), g.name()
	partitions, keys := []string{a + " (" + b, a, g.name()}, []string{c, b + " (" + c, g.key()}
	g.count("super stream", conn.CreateSuperStream(ctx, super, partitions, keys, g.arguments()))
	other := g.name()
	g.manage("super stream", "PUT", object{"type": "direct", "durable": true}, "/api/exchanges/{}/{}", vhost, other)
	const topic = "events"
	g.manage("exchange", "PUT", object{"type": "topic", "internal": a < b, "arguments": object{"alternate-exchange": other}}, "/api/exchanges/{}/{}", vhost, topic)
	for _, ends := range [][2]string{{topic, super}, {other, topic}, {"amq.direct", topic}} {
		g.manage("binding", "POST", object{"routing_key": b}, "/api/bindings/{}/e/{}/e/{}", vhost, ends[0], ends[1])
	}
	g.manage("binding", "POST", object{"routing_key": c}, "/api/bindings/{}/e/{}/q/{}", vhost, topic, a)
	if g.IntN(3) == 0 {
		g.count("deletion", conn.Delete(ctx, pick(g, partitions...)))
	}

	for _, s := range g.streams() {
		if s.VHost != vhost {
			continue
		}
		if g.IntN(2) == 0 {
			order := pick(g, object{}, object{"x-stream-partition-order": pick(g, 0, 1, math.MaxInt32)})
			g.manage("binding", "POST", object{"routing_key": g.key(), "arguments": order}, "/api/bindings/{}/e/{}/q/{}", vhost, pick(g, super, other), s.Name)
		}
		if g.IntN(3) == 0 {
			limits := object{pick(g, "max-age", "max-length-bytes"): pick(g, "", "7D", "36h", "123456789")}
			g.api("retention", "PUT", limits, "/api/v1/streams/{}/{}/retention", vhost, s.Name)
		}
		if g.IntN(3) > 0 {
			g.addMessages(ctx, conn, s.Name)
		}
		g.addOffsets(ctx, conn, s.Name)
		if g.IntN(3) == 0 {
			g.api("trim", "POST", object{"before_offset": g.IntN(8)}, "/api/v1/streams/{}/{}/trim", vhost, s.Name)
		}
	}
}

func (g *generator) reference() string {
	reference := pick(g, g.name(), "\xff\x00", strings.Repeat("\xfe", 255))
	return reference[:min(len(reference), 255)]
}

func (g *generator) addMessages(ctx context.Context, conn *client.Conn, stream string) {
	p, err := conn.DeclarePublisher(ctx, client.PublisherConfig{Stream: stream, Reference: pick(g, "", g.reference())})
	harness.Must(g.t, err)
	id := pick[uint64](g, 0, 1<<53, math.MaxUint64-20)
	for range 1 + g.IntN(8) {
		id++
		body := make([]byte, pick(g, 0, 1, 100, 70_000))
		for i := range body {
			body[i] = byte(g.Uint32())
		}
		switch g.IntN(4) {
		case 0:
			err = p.SendSubBatch(id, 0, body, []byte(g.name()))
		case 1:
			err = p.SendFiltered(id, g.name(), body)
		default:
			err = p.Send(id, body)
		}
		if g.count("message", err) && g.IntN(2) == 0 {
			harness.Must(g.t, p.Drain(ctx))
		}
	}
	harness.Must(g.t, p.Drain(ctx))
	harness.Must(g.t, p.Close(ctx))
}

func (g *generator) addOffsets(ctx context.Context, conn *client.Conn, stream string) {
	for range g.IntN(3) {
		reference := g.reference()
		harness.Must(g.t, conn.StoreOffset(reference, stream, pick[uint64](g, 0, 3, 1<<53+1, math.MaxInt64, math.MaxUint64)))
		_, err := conn.QueryOffset(ctx, reference, stream) // a store has no answer of its own
		g.count("stored offset", err)
	}
}

func (o operator) streams() (list []admin.Stream) {
	harness.Must(o.t, o.Call("GET", "/api/v1/streams", nil, &list))
	return list
}

// contents describes a cluster without the calls that a backup uses.
func (o operator) contents() map[string]string {
	all := map[string]string{}
	var sections map[string]json.RawMessage
	harness.Must(o.t, (&harness.Node{HTTP: o.Management}).Call("GET", "/api/definitions", nil, &sections))
	for section, text := range sections {
		var entries []json.RawMessage
		_ = json.Unmarshal(text, &entries) // the headers are no lists
		for i, entry := range entries {
			if section != "users" || !strings.Contains(string(entry), `"name":"guest"`) { // its hash has a new salt
				all[fmt.Sprint(section, " ", i)] = string(entry)
			}
		}
	}
	for _, s := range o.streams() {
		name := fmt.Sprintf("%q in %q", s.Name, s.VHost)
		all["stats of "+name] = fmt.Sprint(s.Arguments, s.WantedReplicas, s.FirstOffset, s.NextOffset)
		var limits admin.Retention
		harness.Must(o.t, o.Call("GET", admin.InQuery("GET", withNames("/api/v1/streams/{}/{}/retention", s.VHost, s.Name)), nil, &limits))
		all["limits of "+name] = fmt.Sprint(limits.MaxBytes, limits.MaxAgeMS)
		var references []admin.TrackingEntry
		harness.Must(o.t, o.Call("GET", admin.InQuery("GET", withNames("/api/v1/streams/{}/{}/tracking", s.VHost, s.Name)), nil, &references))
		for _, r := range references {
			all[fmt.Sprintf("%s %q of %s", r.Kind, admin.Exact(r.Name, r.NameBase64), name)] = fmt.Sprint(r.Value)
		}
		if s.Messages > 0 {
			conn, err := client.DialLeader(o.t.Context(), client.Config{Addr: o.Stream, VirtualHost: s.VHost}, s.Name)
			harness.Must(o.t, err)
			all["messages of "+name] = fmt.Sprint(o.consumeOn(conn, s.Name, s.NextOffset, nil))
			harness.Must(o.t, conn.Close())
		}
	}
	return all
}
