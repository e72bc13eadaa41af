//go:build cases

package mirrors

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

// An aspect is one thing that applications can see on a site.
type aspect struct {
	kind  mirror.Kind // of the finding that must name it
	vhost string
	// stream is empty for routes and rights. words must all be in the finding's text.
	stream string
	words  [3]string
}

// aspectsOf reads a site through its public calls.
func aspectsOf(s rig.Site) map[aspect]string {
	all := map[aspect]string{}
	for _, stream := range rig.GetJSON[[]admin.Stream](s.T, s.Node, "/api/v1/streams") {
		at := func(kind mirror.Kind, word string) aspect {
			return aspect{kind, stream.VHost, stream.Name, [3]string{word}}
		}
		all[at(mirror.KindLeftOut, "")] = "exists"
		all[at(mirror.KindMessages, "")] = fmt.Sprint(stream.Messages)
		all[at(mirror.KindRetention, "keeps")] = stream.Arguments["max-age"] + stream.Arguments["max-length-bytes"]
		var list []struct {
			Reference string
			Value     uint64
		}
		harness.Must(s.T, json.Unmarshal([]byte(s.Run("tracking list -o json", stream.Name, "--vhost", stream.VHost)), &list))
		for _, o := range list {
			all[at(mirror.KindOffsets, o.Reference)] = fmt.Sprint(o.Value)
		}
	}
	text, err := manage(s, "guest", "GET", "definitions", nil)
	harness.Must(s.T, err)
	file, err := definitions.Parse(text)
	harness.Must(s.T, err)
	for _, b := range file.Bindings {
		all[aspect{mirror.KindRoutes, b.VHost, "", [3]string{b.Source, b.Destination, b.RoutingKey}}] = "bound"
	}
	for _, p := range file.Permissions {
		if p.User != "guest" {
			all[aspect{mirror.KindRights, p.VHost, "", [3]string{p.User}}] = fmt.Sprint(p)
		}
	}
	for _, p := range file.TopicPermissions {
		if _, effective := all[aspect{mirror.KindRights, p.VHost, "", [3]string{p.User}}]; effective {
			all[aspect{mirror.KindRights, p.VHost, "", [3]string{p.User, "topic permission"}}] = p.Write + " " + p.Read
		}
	}
	return all
}

// names reports whether a finding tells an operator of the aspect.
func names(f mirror.Finding, a aspect) bool {
	has := func(word string) bool { return strings.Contains(f.Text, word) }
	switch behind := f.Kind == mirror.KindMessages && f.VHost == a.vhost && f.Stream == a.stream && a.stream != ""; {
	case behind:
		return a.kind == mirror.KindMessages || a.kind == mirror.KindOffsets
	case a.kind == mirror.KindLeftOut:
		return f.VHost == a.vhost && (f.Stream == a.stream || f.Kind == a.kind && f.Stream == "" && (has(a.stream) || has("is missing here")))
	}
	return f.Kind == a.kind && f.VHost == a.vhost && f.Stream == a.stream && has(a.words[0]) && has(a.words[1]) && has(a.words[2])
}

// A drawer changes sites at random, and notes when it has last touched each subject of the source.
type drawer struct {
	*rand.Rand
	touched map[string]time.Time
}

func (d *drawer) pick(among ...string) string { return among[d.IntN(len(among))] }

// subjectOf names what a change must touch to alter an aspect.
func subjectOf(a aspect) string {
	switch a.kind {
	case mirror.KindRoutes:
		return fmt.Sprint(a.kind, a.vhost, a.words[1])
	case mirror.KindRights:
		return fmt.Sprint(a.kind, a.vhost, a.words[0])
	case mirror.KindRetention: // a policy changes all streams
		return fmt.Sprint(a.kind, a.vhost)
	}
	return fmt.Sprint(a.kind, a.vhost, a.stream)
}

// change makes one change. A site may refuse it, for example if the stream does not exist yet.
func (d *drawer) change(s rig.Site, source bool) {
	vhost, stream, user := d.pick("v1", "v1", "v1", "v2"), d.pick("s1", "s2", "s3", "s4"), d.pick("u1", "u2")
	a, path := aspect{vhost: vhost, stream: stream, words: [3]string{user, stream}}, "/api/v1/streams/"+vhost+"/"+stream
	call := func(method, path string, body object) { _, _ = manage(s, "guest", method, path, body) }
	switch n := d.IntN(13); {
	case n == 0 && source:
		a.kind = mirror.KindLeftOut
		call("PUT", "queues/"+vhost+"/"+stream, object{"durable": true, "arguments": object{"x-queue-type": "stream"}})
	case n <= 3:
		a.kind = mirror.KindMessages
		_ = send(s, "guest", vhost, stream, "m")
	case n <= 5:
		a.kind = mirror.KindOffsets
		_ = s.Call("PUT", path+"/tracking/"+d.pick("c1", "c2"), object{"offset": d.IntN(2)}, nil)
	case n == 6:
		a.kind = mirror.KindRetention
		_ = s.Call("PUT", path+"/retention", object{"max-age": d.pick("1h", "2h", "")}, nil)
	case n == 7:
		a.kind = mirror.KindRetention
		call("PUT", d.pick("policies/", "operator-policies/")+vhost+"/p", object{"pattern": stream, "definition": object{"max-length-bytes": 1e9 * (1 + d.IntN(3))}})
	case n == 8:
		a.kind = mirror.KindRoutes
		call("POST", "bindings/"+vhost+"/e/"+d.pick("amq.topic", "events")+"/q/"+stream, object{"routing_key": d.pick("k1", "k2")})
	case n == 9:
		a.kind = mirror.KindRoutes
		call("DELETE", "bindings/"+vhost+"/e/"+d.pick("amq.topic", "events")+"/q/"+stream+"/"+d.pick("k1", "k2"), nil)
	case n == 10:
		a.kind = mirror.KindRights
		call(d.pick("PUT", "PUT", "DELETE"), "topic-permissions/"+vhost+"/"+user, object{"exchange": "amq.topic", "write": d.pick("^k1", "^k2"), "read": ".*"})
	default:
		a.kind = mirror.KindRights
		call(d.pick("PUT", "PUT", "PUT", "DELETE"), "permissions/"+vhost+"/"+user, object{"configure": "", "write": d.pick("", "^s1", ".*"), "read": d.pick("^s2", ".*")})
	}
	if source {
		d.touched[subjectOf(a)] = time.Now()
	}
}

// promoteAtRandom returns the report of a promotion, and both sites as they are after it.
func promoteAtRandom(t *testing.T, seed int, d *drawer) (report mirror.Promotion, there, here map[aspect]string) {
	a, b := twoSites(t)
	all, forced := seed%2 == 0, seed%4 < 2
	for _, vhost := range []string{"v1", "v2"} {
		put(a, "vhosts/"+vhost, object{})
		put(a, "exchanges/"+vhost+"/events", object{"type": "topic", "durable": true})
		for _, name := range []string{"s1", "s2"} {
			a.Run("stream create", name, "--vhost", vhost)
			harness.Must(t, send(a, "guest", vhost, name, "first"))
			harness.Must(t, send(a, "guest", vhost, name, "second"))
		}
	}
	for _, user := range []string{"u1", "u2"} {
		put(a, "users/"+user, object{"password_hash": "", "tags": ""})
	}
	for range 40 {
		d.change(a, true)
	}
	way, oldest := wayTo(a), time.Now()
	if all {
		b.Run("mirror create dr --all", way.flag)
	} else {
		put(b, "vhosts/v1", object{})
		put(b, "users/u1", object{"password_hash": "", "tags": ""})
		b.Run("mirror create dr --vhost v1", way.flag)
	}
	b.Run("mirror status dr --wait")
	failures := rand.New(rand.NewPCG(uint64(seed), 1))
	fail := func() { // no request, those for streams, or all
		broken := []string{"none", "none", "/api/backup/", "/"}[failures.IntN(4)]
		way.set(func(r *http.Request) bool {
			return !strings.HasPrefix(r.URL.Path, broken) || broken != "/" && strings.HasSuffix(r.URL.Path, "catalog")
		})
	}
	for i := range 40 {
		d.change(a, true)
		if i%4 == 0 {
			d.change(b, false)
			fail()
		}
	}
	if seed%8 < 2 { // the mirror learns of a message that it can't fetch, so no age of the report excuses it
		way.setForStreams(func(r *http.Request) bool { return r.URL.Path != "/api/backup/chunks" })
		harness.Must(t, send(a, "guest", "v1", "s1", "late"))
		rig.Eventually(t, "a mirror is behind", func() bool {
			return slices.ContainsFunc(rig.GetJSON[mirror.Report](t, b.Node, mirror.Path).Mirrors, func(m mirror.Mirror) bool {
				return m.VHost == "v1" && m.Stream == "s1" && m.Behind > 0
			})
		})
		defer delete(d.touched, subjectOf(aspect{kind: mirror.KindMessages, vhost: "v1", stream: "s1"}))
	}
	var changing sync.WaitGroup
	during := d.IntN(20)
	changing.Go(func() {
		for range during {
			d.change(a, true)
		}
	})
	request := mirror.Request{Feed: "dr", Force: forced, NoGap: true, ShortenRetention: true, Accept: mirror.Acceptable}
	for try := 0; len(report.Streams) == 0; try++ {
		if !forced {
			oldest = time.Now()
		}
		report = mirror.Promotion{}
		err := b.Call("POST", mirror.Path+"/promote?report=true", request, &report)
		if len(report.Streams) == 0 && (forced || try == 5) {
			t.Fatalf("nothing is promoted: %v, %+v", err, report)
		}
		way.set(func(*http.Request) bool { return true })
	}
	changing.Wait()
	if report.ComparedAt.Before(oldest) { // it would excuse too much
		t.Errorf("the report is of %v, before %v", report.ComparedAt, oldest)
	}
	return report, aspectsOf(a), aspectsOf(b)
}

// The source changes at random, the way to it fails, and the standby has changes of its own. Every
// difference after the promotion must be a finding, or be younger than the report says that it is.
func TestPromote_reportsEveryDifference(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	found := map[mirror.Kind]int{}
	t.Cleanup(func() {
		t.Logf("FIGURE differences that reports have named: %v", found)
		if len(found) < 5 && !t.Failed() {
			t.Error("that compares too little")
		}
	})
	for seed := range rig.EnvNumber(t, "PROMOTION_SEEDS", 8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			d := &drawer{rand.New(rand.NewPCG(uint64(seed), 0)), map[string]time.Time{}}
			report, there, here := promoteAtRandom(t, seed, d)
			if slices.ContainsFunc(report.Findings, func(f mirror.Finding) bool { return strings.Contains(f.Text, "deletes") }) {
				t.Errorf("no limit is low enough to delete a message, but: %+v", report)
			}
			promoted := map[[2]string]bool{}
			rewound := map[aspect]bool{}
			for _, o := range report.Streams {
				promoted[[2]string{o.VHost, o.Stream}] = o.Error == ""
				promoted[[2]string{o.VHost, ""}] = true
				for _, name := range o.Rewound {
					rewound[aspect{mirror.KindOffsets, o.VHost, o.Stream, [3]string{name}}] = true
				}
			}
			for _, a := range slices.Concat(slices.Collect(maps.Keys(there)), slices.Collect(maps.Keys(here))) {
				stream, permission := a.stream, aspect{a.kind, a.vhost, "", [3]string{a.words[0]}}
				if a.kind == mirror.KindRoutes {
					stream = a.words[1]
				}
				switch {
				case there[a] == here[a] || d.touched[subjectOf(a)].After(report.ComparedAt):
				case rewound[a]: // the report names it with its stream
				case a.kind != mirror.KindLeftOut && !promoted[[2]string{a.vhost, stream}]: // the stream itself must be named
				case a.words[1] == "topic permission" && (there[permission] == "" || here[permission] == ""): // and so must the permission
				case slices.ContainsFunc(report.Findings, func(f mirror.Finding) bool { return names(f, a) }):
					mu.Lock()
					found[a.kind]++
					mu.Unlock()
				default:
					t.Errorf("R3: %+v is %q on the source and %q here, but the report lacks it:\n%+v", a, there[a], here[a], report)
				}
			}
		})
	}
}
