package node

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/router"
	"github.com/millrace/millrace/node/config"
)

// An apiNode is a node that a test drives over HTTP.
type apiNode struct {
	*Node
	t     *testing.T
	login string // user:password
}

func startAPINode(t *testing.T, change func(*config.Config)) *apiNode {
	t.Helper()
	c := config.Dev()
	c.NodeName = "n1"
	c.DataDir = t.TempDir()
	c.StreamAddr = "127.0.0.1:0"
	c.HTTPAddr = "127.0.0.1:0"
	c.ManagementAddr = "127.0.0.1:0"
	c.AMQPAddr = ""
	c.DiskStallAfter = 0
	change(&c)
	n, err := Start(t.Context(), c, "1.2.3", hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Stop(context.Background()) })
	return &apiNode{n, t, "guest:guest"}
}

// send takes a call such as "PUT /api/v1/…". RabbitMQ's paths go to the management port.
func (n *apiNode) send(call, body string) (*http.Response, string) {
	n.t.Helper()
	method, path, _ := strings.Cut(call, " ")
	addr := n.Addresses().HTTP
	if !regexp.MustCompile("^/(api/v1/|api/backup/|console/|metrics)").MatchString(path) {
		addr = n.Addresses().Management
	}
	req, err := http.NewRequestWithContext(n.t.Context(), method, "http://"+n.login+"@"+addr+path, strings.NewReader(body))
	if err != nil {
		n.t.Fatal(err)
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		n.t.Fatal(err)
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return res, string(text)
}

func (n *apiNode) must(call, body string) string {
	n.t.Helper()
	res, text := n.send(call, body)
	if res.StatusCode >= 300 {
		n.t.Fatalf("%s %s: %s %s", call, body, res.Status, text)
	}
	return text
}

func (n *apiNode) wantStatus(call, body string, want int) {
	n.t.Helper()
	if res, text := n.send(call, body); res.StatusCode != want {
		n.t.Errorf("%s %s: %s %s, want %d", call, body, res.Status, text, want)
	}
}

// await repeats a call until its answer has a text.
func (n *apiNode) await(call, body, want string) {
	n.t.Helper()
	for late, tick := time.After(30*time.Second), time.Tick(20*time.Millisecond); ; {
		_, text := n.send(call, body)
		if strings.Contains(text, want) {
			return
		}
		select {
		case <-tick:
		case <-late:
			n.t.Fatalf("%s lacks %s: %s", call, want, text)
		}
	}
}

// awaitLease waits until the node saves to its bucket. A stream that is created earlier has an election at that moment.
func (n *apiNode) awaitLease() {
	n.t.Helper()
	for late, tick := time.After(30*time.Second), time.Tick(20*time.Millisecond); !n.cluster.View().Bucket().Started(); {
		select {
		case <-tick:
		case <-late:
			n.t.Fatal("the node has not claimed its bucket")
		}
	}
}

// changes describes all that users have changed: the audit log has every change, with or without the catalog.
func (n *apiNode) changes() (list []string) {
	for e := range n.cluster.View().Events() {
		list = append(list, fmt.Sprint(e.Serial, e.AuditEntry))
	}
	return list
}

// A sample is a call of a route that has a preview.
type sample struct {
	call, body string
	query      string // follows dry_run
	// idle marks a call that finds nothing to do on one healthy node. Its answer must say "dry_run":true.
	idle bool
	// refused marks a call that one node alone refuses with 412. Its dry run must predict that.
	refused bool
}

// samples run in this order, each as dry runs and then for real. FROM stands for another node's address.
var samples = []sample{
	{call: "PUT /api/v1/streams/%2F/s/tracking/a", body: `{"offset":0}`},
	{call: "POST /api/v1/streams/%2F/s/tracking/copy", body: `{"from":"a","to":"b"}`},
	{call: "DELETE /api/v1/streams/%2F/s/tracking/b"},
	{call: "POST /api/v1/streams/%2F/s/tracking/expire", body: `{"older_than_ms":1}`},
	{call: "POST /api/v1/streams/%2F/s/trim", body: `{"all":true}`},
	{call: "POST /api/v1/super-streams/%2F/sales/grow", body: `{"partitions":2}`},
	{call: "POST /api/v1/streams", body: `{"name":"new"}`},
	{call: "POST /api/v1/super-streams", body: `{"name":"lanes","partitions":2}`},
	{call: "PUT /api/v1/streams/%2F/s/retention", body: `{"max-age":"9D"}`},
	{call: "PUT /api/v1/permissions/%2F/app", body: `{"read":"^s$"}`},
	{call: "PUT /api/v1/topic-permissions/%2F/app", body: `{"exchange":"amq.topic","read":"a"}`},
	{call: "DELETE /api/v1/topic-permissions/%2F/app", query: "&exchange=amq.topic"},
	{call: "POST /api/v1/policies/set", body: `{"vhost":"/","name":"p","pattern":"^none$","definition":{"max-age":"1D"}}`},
	{call: "POST /api/v1/policies/delete", body: `{"vhost":"/","name":"p"}`},
	{call: "POST /api/v1/cluster/replicas", body: `{"stream":"s","wanted":5}`},
	{call: "POST /api/v1/cluster/balance", idle: true},
	{call: "POST /api/v1/cluster/compaction", body: `{"all":true}`, idle: true},
	{call: "POST /api/v1/cluster/recover-streams", body: `{"all":true}`, idle: true},
	{call: "POST /api/v1/bucket/resume", body: `{}`, idle: true},
	{call: "POST /api/v1/definitions", body: `{"vhosts":[{"name":"imported"}]}`},
	{call: "POST /api/v1/deleted-streams/undelete", body: `{"name":"undeleted"}`},
	{call: "POST /api/v1/deleted-streams/purge", body: `{"name":"purged"}`},
	{call: "POST /api/v1/mirrors/create", body: `{"name":"g","match":"^promoted$","from_http":["FROM"],"from_user":"guest","from_password":"guest"}`},
	{call: "POST /api/v1/mirrors/promote", body: `{"feed":"g","force":true}`},
	{call: "POST /api/v1/mirrors/switch", body: `{"feed":"f"}`},
	{call: "POST /api/v1/bindings", body: `{"exchange":"amq.direct","destination":"s"}`},
	{call: "POST /api/v1/bindings/delete", body: `{"exchange":"amq.direct","destination":"s"}`},
	{call: "DELETE /api/v1/streams/%2F/s"},
	{call: "PUT /api/v1/users/app/tags", body: `{"tags":["monitoring"]}`},
	{call: "DELETE /api/v1/permissions/%2F/app"},
	{call: "DELETE /api/v1/users/app"},
	{call: "PUT /api/v1/cluster/members/n1/drain"},
	{call: "DELETE /api/v1/cluster/members/n1", refused: true},
}

// dryRunsOf returns the ways to ask a call for a dry run.
func dryRunsOf(s sample) []sample {
	withField := func(field string) string {
		rest := strings.TrimPrefix(s.body, "{")
		if len(rest) <= 1 {
			return "{" + field + "}"
		}
		return "{" + field + "," + rest
	}
	return []sample{
		{call: s.call + "?dry_run=true" + s.query, body: s.body},
		{call: s.call + strings.Replace(s.query, "&", "?", 1), body: withField(`"dry_run":true`)},
		{call: s.call + "?dry_run=true" + s.query, body: withField(`"dry_run":false`)},
		{call: s.call + "?dry_run=false" + s.query, body: withField(`"Dry_Run":true,"dry_run":false`)},
	}
}

// TestDryRun_changesNothingOnAnyRoute takes its routes from the running server. A route must refuse a dry
// run, or have a sample which shows that it previews.
func TestDryRun_changesNothingOnAnyRoute(t *testing.T) {
	source := startAPINode(t, func(*config.Config) {})
	n := startAPINode(t, func(c *config.Config) { c.Bucket.URL = "file://" + t.TempDir() })
	n.awaitLease()
	from := strings.NewReplacer("FROM", "http://"+source.Addresses().HTTP)
	prepareSamples(n, source, from)

	main, management := n.http.api.Routes()
	walked := 0
	for _, route := range slices.Concat(main, management) {
		if !route.Changes() {
			continue
		}
		walked++
		call := route.Method + " " + router.Fill(route.Path, func(string) string { return "s" })
		before := n.changes()
		for _, wrong := range []sample{{call: call + "?dry_run"}, {call: call + "?dry_run=1"}, {call: call, body: `{"dry_run":"true"}`}, {call: call, body: "dry_run=true"}} {
			n.wantStatus(wrong.call, wrong.body, http.StatusBadRequest)
		}
		for _, wrong := range []sample{{call: "?dry-run=true"}, {call: "?accept=&dryRun"}, {call: "?DRY_RUN=true"}, {call: "?accept=?dry_run=true"},
			{call: "?x=1?dry_run=true"}, {call: "?accept?dry_run=true"}, {call: "?accept=?DRY_RUN=true"},
			{call: "?accept=&?dry_run=true"}, {call: "?accept=?dry-run=true"}, {body: `{"dryRun":true}`}, {body: "dry-run=true"}} {
			n.wantStatus(call+wrong.call, wrong.body, http.StatusBadRequest)
		}
		if !hasSample(route) {
			for _, dry := range dryRunsOf(sample{call: call}) {
				if res, text := n.send(dry.call, dry.body); res.StatusCode != http.StatusBadRequest || !strings.Contains(text, `"no_dry_run"`) {
					t.Errorf("%s %s does not refuse, so it needs a sample: %s %s", dry.call, dry.body, res.Status, text)
				}
			}
		}
		if after := n.changes(); !slices.Equal(after, before) {
			t.Fatalf("%s has changed %q", call, after[len(before):])
		}
	}
	for _, s := range samples {
		s.body = from.Replace(s.body)
		before := n.changes()
		for _, dry := range dryRunsOf(s) {
			if s.refused {
				n.wantStatus(dry.call, dry.body, http.StatusPreconditionFailed)
			} else if text := n.must(dry.call, dry.body); s.idle && !strings.Contains(text, `"dry_run":true`) {
				t.Errorf("%s %s is no dry run: %s", dry.call, dry.body, text)
			}
		}
		if after := n.changes(); !slices.Equal(after, before) {
			t.Fatalf("a dry run of %s has changed %q", s.call, after[len(before):])
		}
		if s.refused {
			continue
		}
		if text := n.must(s.call+"?dry_run=false"+s.query, s.body); !s.idle && slices.Equal(n.changes(), before) {
			t.Errorf("%s changes nothing even without a dry run: %s", s.call, text)
		}
	}
	n.must("POST /api/v1/streams", `{"name":"acts","dry_run":false}`)
	n.must("GET /api/v1/streams/%2F/acts", "")
	n.must("POST /api/v1/streams?dryRun=false&note=dry-run", `{"name":"dry-run"}`)
	n.must("DELETE /api/v1/streams/%2F/dry-run", `{"dryRun":false}`)
	t.Logf("FIGURE dry runs: %d changing routes, of which %d have a preview", walked, len(samples))
}

func prepareSamples(n, source *apiNode, from *strings.Replacer) {
	for _, name := range []string{"s", "undeleted", "purged"} {
		n.must("POST /api/v1/streams", `{"name":"`+name+`"}`)
	}
	n.must("POST /console/streams/%2F/s/messages", `{"body":"x"}`)
	n.must("POST /api/v1/super-streams", `{"name":"sales","partitions":1}`)
	n.must("POST /api/v1/users", `{"name":"app"}`)
	n.must("PUT /api/v1/permissions/%2F/app", `{"read":".*"}`)
	n.must("DELETE /api/v1/streams/%2F/undeleted", "")
	n.must("DELETE /api/v1/streams/%2F/purged", "")
	source.must("POST /api/v1/streams", `{"name":"promoted"}`)
	source.must("POST /api/v1/streams", `{"name":"switched"}`)
	n.must("POST /api/v1/mirrors/create", from.Replace(`{"name":"f","match":"^switched$","from_http":["FROM"],"from_user":"guest","from_password":"guest"}`))
	n.await("POST /api/v1/mirrors/switch", `{"feed":"f","dry_run":true}`, `"streams":[{`)
}

func hasSample(route admin.Route) bool {
	pattern := strings.Split(route.Method+" "+route.Path, "/")
	return slices.ContainsFunc(samples, func(s sample) bool {
		return slices.EqualFunc(pattern, strings.Split(s.call, "/"), func(want, got string) bool { return want == got || strings.HasPrefix(want, "{") })
	})
}
