package mirror

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

const exported = `{"definitions": {
 "queues": [
  {"name": "orders", "arguments": {"x-queue-type": "stream", "x-max-age": "1h"}},
  {"name": "orders", "vhost": "other", "type": "stream"},
  {"name": "eu", "type": "stream", "millrace_retention": {"max-age": null}}, {"name": "us", "type": "stream"},
  {"name": "orders-queue", "arguments": {}}],
 "exchanges": [{"name": "invoices", "type": "direct"}],
 "bindings": [{"source": "invoices", "destination": "eu"}, {"source": "invoices", "destination": "us"}],
 "policies": [{"name": "week", "pattern": %q, "definition": {"max-age": "7D"}}]}}`

func chosen(t *testing.T, match, policyPattern string) *sourceListing {
	t.Helper()
	var all backup.Catalog
	if err := json.Unmarshal(fmt.Appendf(nil, exported, policyPattern), &all); err != nil {
		t.Fatal(err)
	}
	o, err := choose(&all, &catalog.Feed{Match: match, Source: catalog.FeedSource{VHost: "/"}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func TestChoose(t *testing.T) {
	for _, c := range []struct{ match, policy, want string }{
		{"", "^(us|eu)", "orders:1h eu: us:7D, 2 bindings"},
		{"^invoices$", "^none", "eu: us:, 2 bindings"},
		{"^(eu|orders)", ".", "orders:7D eu:, 0 bindings"},    // half a super stream would route keys elsewhere
		{"^orders", "(?<=unreadable)", "orders:, 0 bindings"}, // that policy may keep more than an hour
	} {
		o := chosen(t, c.match, c.policy)
		var streams []string
		for _, s := range o.streams {
			streams = append(streams, s.Name+":"+s.Retention().MaxAge)
		}
		if got := fmt.Sprintf("%s, %d bindings", strings.Join(streams, " "), len(o.routing.Bindings)); got != c.want {
			t.Errorf("%q with the policy %q gives %s, want %s", c.match, c.policy, got, c.want)
		}
	}
}

func TestChoose_givesAMirrorTheSegmentsOfItsSourcesPolicy(t *testing.T) {
	o, err := choose(catalogOf(t, `"queues": [{"name": "s", "type": "stream"}],
		"policies": [{"name": "p", "pattern": "s", "definition": {"stream-max-segment-size-bytes": 500000}}]`), &catalog.Feed{}, nil)
	if err != nil || o.streams[0].AsDeclared().Preset.SegmentBytes != catalog.Given(500_000) {
		t.Errorf("got %+v, %v", o, err)
	}
}

func TestLimitsFor_setsOnlyWhatPoliciesHereDoNotGive(t *testing.T) {
	source := &chosen(t, "^orders$", ".").streams[0]
	for _, c := range []struct{ policy, operator, want string }{
		{"", "", `7D set on the stream ""`},
		{"7D", "", `7D by policy "p" ""`},
		{"1D", "", `7D set on the stream ""`},
		{"", "1D", `1D by operator policy "o" "it keeps less than its source: max-age 1D by operator policy \"o\" (was 7D)"`},
	} {
		m := &catalog.Stream{Arguments: source.AsDeclared(), Policy: catalog.Rule{Name: "p", MaxAge: c.policy}, OperatorPolicy: catalog.Rule{Name: "o", MaxAge: c.operator}}
		m = m.With(catalog.RetentionChange{MaxAge: new("5s")})
		m = m.With(limitsFor(m, &source.Stream))
		if got := fmt.Sprintf("%s %s %q", m.Retention().MaxAge, m.Retention().AgeFrom, source.noteFor(m)); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

func TestHealth_noticesAMirrorWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parts := &admin.Parts{Replicas: &admin.LocalReplicas{Running: &replication.Node{}}}
		w := newWorker(parts, &catalog.Stream{Mirror: catalog.Mirror{Since: 1, Feed: "f"}}, &source{})
		w.markCaughtUp(time.Now())
		for _, c := range []struct {
			wait time.Duration
			want string
		}{{caughtUpFor - time.Second, "level false 19"}, {time.Second, "copying false 20"}, {stuckAfter, "copying true 80"}} {
			time.Sleep(c.wait)
			if m := w.status(); fmt.Sprintf("%s %v %v", m.State, m.Stuck, m.LagSeconds) != c.want {
				t.Errorf("got %+v, want %s", m, c.want)
			}
		}
	})
}

func TestSource_triesEachAddressAndFollowsNoRedirect(t *testing.T) {
	elsewhere := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a redirect was followed") }))
	redirects := httptest.NewServer(http.RedirectHandler(elsewhere.URL, http.StatusFound))
	answers := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "ok") }))
	for _, server := range []*httptest.Server{elsewhere, redirects, answers} {
		defer server.Close()
	}
	s, err := newSource(&catalog.Feed{Source: catalog.FeedSource{HTTP: []string{redirects.URL, answers.URL}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	if body, err := s.get(t.Context(), "/"); string(body) != "ok" {
		t.Errorf("got %q, %v", body, err)
	}
}

func TestNewSource_refusesBadAddressesWithoutRepeatingThem(t *testing.T) {
	good := []string{"http://a"}
	for _, s := range []catalog.FeedSource{
		{HTTP: []string{"http://u:secret@a"}}, {HTTP: []string{"http://u:secret@a:x"}}, {HTTP: []string{"a:1"}}, {HTTP: []string{"http://a?secret"}},
		{HTTP: good, Rabbit: []string{"amqp://a"}}, {HTTP: good, Rabbit: []string{"rabbitmq-stream://a/secret"}},
		{HTTP: good, Rabbit: []string{"rabbitmq-stream+tls://a", "rabbitmq-stream://b"}},
		{HTTP: good, CA: "secret"}, {HTTP: good, Key: "secret"},
	} {
		if _, err := newSource(&catalog.Feed{Source: s}, nil); !errors.Is(err, catalog.ErrBadArgument) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%+v gives %v", s, err)
		}
	}
}

func TestOpenAPI_describesEveryField(t *testing.T) {
	text, err := os.ReadFile("../admin/openapi.yaml")
	if err != nil {
		t.Fatal(err)
	}
	_, calls, _ := strings.Cut(string(text), Path+":")
	calls, _, _ = strings.Cut(calls, Path+"/demote:")
	for _, value := range []any{Report{}, Feed{}, Definition{}, Mirror{}, NewFeed{}, Request{}, Outcome{}, Promotion{}, Finding{}} {
		for _, f := range reflect.VisibleFields(reflect.TypeOf(value)) {
			if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); f.IsExported() && !strings.Contains(calls, " "+name+":") {
				t.Errorf("openapi.yaml lacks %s of %T", name, value)
			}
		}
	}
}

func TestStatus_countsTheLagOfANewWorkerFromItsLastMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parts := &admin.Parts{Replicas: &admin.LocalReplicas{Running: &replication.Node{}}}
		w := newWorker(parts, &catalog.Stream{Mirror: catalog.Mirror{Since: 1, Feed: "f"}}, &source{})
		if err := w.write(t.Context(), &tail{newest: chunk.Timestamp(time.Now().Add(-time.Hour).UnixMilli())}, nil, 0); err != nil {
			t.Fatal(err)
		}
		if lag := w.status().LagSeconds; lag != 3600 {
			t.Errorf("the lag is %v s", lag)
		}
	})
}

func TestTail_needsAMessageWhereItsLastOneWas(t *testing.T) {
	afterGap := replication.MirrorChunk{Content: chunk.Content{BaseOffset: 12, Hole: 5, Records: 1}}
	for first, differs := range map[chunk.Offset]bool{0: true, 10: false} { // retention has emptied the first mirror
		for _, err := range []error{(&tail{first: first, next: 10}).skips(9), (&tail{first: first, next: 10}).add(afterGap)} {
			if (err != nil) != differs {
				t.Errorf("a mirror from offset %d gives %v", first, err)
			}
		}
	}
}

func TestFromRabbit_writesLessOftenWhileItCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for every, goals := range map[time.Duration][]sourceEnd{writeEvery: nil, writeBehindEvery: {{end: 9}}} {
			for _, since := range []time.Duration{every - 1, every} {
				f := fromRabbit{tail: &tail{writtenAt: time.Now().Add(-since)}, goals: goals}
				if due := f.writeDue(); due != (since == every) {
					t.Errorf("with %d goals, %v after a write: due is %v", len(goals), since, due)
				}
			}
		}
	})
}

// The promotion of the last mirror has ended the feed.
func TestAdoption_takesTheFeedFromItsView(t *testing.T) {
	a := adoption{feed: &catalog.Feed{Name: "f", Replace: true}, stream: &listedStream{}}
	if _, _, err := a.mirror(t.Context(), catalog.New()); !errors.Is(err, errReleased) {
		t.Errorf("got %v", err)
	}
}

func TestIsNews(t *testing.T) {
	if !isNews(errDiskAlarm, nil) || !isNews(errDiskAlarm, replication.ErrUnavailable) || isNews(errDiskAlarm, errDiskAlarm) || isNews(replication.ErrBacklog, nil) {
		t.Error("the log must have each lasting error once")
	}
}
