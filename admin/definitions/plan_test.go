package definitions

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/password"
)

var rewrite = flag.Bool("rewrite", false, "write the golden file anew")

var asGuest = Options{User: "guest", Password: "guest", Proves: password.NewProver().Proves}

func newCluster(release string) *catalog.State {
	s := catalog.New()
	for _, body := range []catalog.Body{
		&catalog.PutNode{ID: "n1", Disk: "d", Version: release}, &catalog.RaiseVersion{To: catalog.KnownBy(release)},
		&catalog.PutUser{Name: "guest", Hash: password.GuestHash, Tags: []string{"administrator"}}, &catalog.CreateVHost{Name: "/"},
	} {
		s, _, _ = s.Do(catalog.Command{Body: body})
	}
	return s
}

func plan(t *testing.T, text []byte, view *catalog.State, options Options) (_ *Plan, report string) {
	t.Helper()
	f, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	p := NewPlan(f, view, options)
	for _, e := range p.Report.Entries {
		report += strings.TrimSuffix(fmt.Sprint(e.Outcome, " ", e), ": "+string(e.Outcome)) + "\n"
	}
	return p, report
}

func read(t testing.TB, name string) []byte {
	t.Helper()
	text, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func TestPlan_everyKindOfEntry(t *testing.T) {
	first, report := plan(t, read(t, "everything.json"), newCluster("0.10.0"), asGuest)
	if *rewrite {
		if err := os.WriteFile("testdata/everything.txt", []byte(report), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if report != string(read(t, "everything.txt")) {
		t.Errorf("the report differs from everything.txt:\n%s", report)
	}
	if second, report := plan(t, read(t, "everything.json"), first.state, asGuest); len(second.steps) > 0 {
		t.Errorf("a second import changes something:\n%s", report)
	}
	exported := encode(Export(first.state))
	if copied, report := plan(t, exported, newCluster("0.10.0"), asGuest); string(encode(Export(copied.state))) != string(exported) {
		t.Errorf("the import of an export gives another cluster:\n%s", report)
	}
}

func TestPlan_realExport(t *testing.T) {
	p, report := plan(t, read(t, "rabbitmqctl-3.10.8.json"), newCluster("0.10.0"), asGuest)
	var skipped []string
	for _, e := range p.Report.With(Skipped) {
		skipped = append(skipped, e.Kind)
	}
	if strings.Join(skipped, ", ") != "classic queue, classic queue" || p.state.StreamCount() != 5 {
		t.Error(report)
	}
}

func TestPlan_changesNothingThatItMustNot(t *testing.T) {
	intoVHost, accessOnly := asGuest, asGuest
	intoVHost.VHost = "/"
	accessOnly.AccessOnly = true
	for _, row := range []struct {
		options    Options
		file, says string
	}{
		{asGuest, `{"users": [{"name": "guest", "password": "other", "tags": "administrator"}]}`, "skipped password"},
		{asGuest, `{"users": [{"name": "guest", "tags": "monitoring"}]}`, "stays an administrator"},
		{Options{}, `{"users": [{"name": "guest", "tags": "monitoring"}]}`, "last administrator"},
		{Options{}, `{"users": [{"name": "guest", "password_hash": ""}]}`, "unchanged"},
		{asGuest, `{"vhosts": [{"name": "/", "limits": {"max-queues": "few"}}]}`, "not a whole number"},
		{asGuest, `{"queues": [{"name": "a\nb", "type": "stream"}]}`, "line break"},
		{asGuest, `{"exchanges": [{"name": "amq.rabbitmq.log", "type": "topic", "internal": true}]}`, "ignored exchange"},
		{asGuest, `{"exchanges": [{"name": "amq.headers", "type": "headers"}]}`, "ignored exchange"},
		{intoVHost, `{"users": [{"name": "ann"}]}`, "whole cluster"},
		{intoVHost, `{"vhosts": [{"name": "a"}, {"name": "b"}], "queues": [{"name": "s", "vhost": "a", "type": "stream"}]}`, "several virtual hosts"},
		{accessOnly, `{"users": [{"name": "guest", "password": "other"}], "queues": [{"name": "s", "type": "stream"}]}`, "import definitions"},
	} {
		if p, report := plan(t, []byte(row.file), newCluster("0.10.0"), row.options); len(p.steps) > 0 || !strings.Contains(report, row.says) {
			t.Errorf("%s: %d steps, want none and %q:\n%s", row.file, len(p.steps), row.says, report)
		}
	}
}

func TestPlan_lastPermissionCounts(t *testing.T) {
	const file = `{"permissions": [{"user": "guest", "vhost": "/", "read": ".*"}, {"user": "guest", "vhost": "/", "read": "^a"}]}`
	p, report := plan(t, []byte(file), newCluster("0.10.0"), asGuest)
	if got, ok := p.state.Permission("/", "guest"); !ok || got.Read != "^a" || len(p.Report.With(Skipped)) > 0 {
		t.Errorf("the permission is %+v:\n%s", got, report)
	}
}

func TestParse_namesTheLine(t *testing.T) {
	for text, line := range map[string]int{"[]": 1, "{\n\"users\": 1}": 2, "{\n\n,}": 3, "{\"queues\": [\n{\"arguments\": 5}]}": 2} {
		if _, err := Parse([]byte(text)); err == nil || !strings.HasPrefix(err.Error(), fmt.Sprint("line ", line, ":")) {
			t.Errorf("%q: %v, want line %d", text, err, line)
		}
	}
}

// Whatever a file holds, a second import changes nothing.
func FuzzPlan(f *testing.F) {
	f.Add([]byte(strings.ReplaceAll(string(read(f, "everything.json")), `"password"`, `"slow"`)))
	options := Options{Proves: func(string, []byte) bool { return true }}
	f.Fuzz(func(t *testing.T, text []byte) {
		if file, err := Parse(text); err == nil {
			if second, report := plan(t, text, NewPlan(file, newCluster("0.10.0"), options).state, options); len(second.steps) > 0 {
				t.Errorf("a second import changes something:\n%s", report)
			}
		}
	})
}

func TestPlan_stopsWhenItIsAbandoned(t *testing.T) {
	gone := make(chan struct{})
	close(gone)
	p, report := plan(t, []byte(`{"queues": [{"name": "s", "type": "stream"}]}`), newCluster("0.10.0"), Options{Abandoned: gone})
	if p.state.StreamCount() > 0 {
		t.Errorf("it has gone on:\n%s", report)
	}
}
