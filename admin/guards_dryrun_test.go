package admin

import (
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// A leader gets dry_run in the body.
func TestDryRun_isForwardedInTheBody(t *testing.T) {
	n1, _, _ := newCluster(t)
	n1.canned = map[string]Reply{"n2": {Status: http.StatusOK, Body: struct{}{}}}
	for _, row := range []struct{ method, path, body, want string }{
		{"POST", "trim", `{"all":true}`, `{"all":true,"dry_run":true}`},
		{"PUT", "tracking/app", `{"dry_run":false}`, `{"dry_run":true}`},
		{"POST", "tracking/copy", `{"to":"b"}`, `{"dry_run":true,"to":"b"}`},
		{"POST", "tracking/expire", `null`, `{"dry_run":true}`},
	} {
		n1.lastChange = nil
		call(t, n1.server().Handler(), "root", row.method, "/api/v1/streams/%2F/s/"+row.path+"?dry_run=true", json.RawMessage(row.body))
		if got := string(n1.lastChange); got != row.want {
			t.Errorf("%s: the leader gets %q", row.path, got)
		}
	}
	n1.reset()
	n1.canned = map[string]Reply{"n2": {Status: http.StatusOK, Body: struct{}{}}}
	ask[Preview](n1, "DELETE", "/api/v1/streams/%2F/s/tracking/app?dry_run=true", nil)
	if slices.ContainsFunc(n1.asked, func(call string) bool { return strings.Contains(call, " DELETE ") }) {
		t.Errorf("it forwards a deletion, which the leader would carry out: %q", n1.asked)
	}
}

// With the usual mistakes in the name, the value and the separators, a dry run previews or is refused.
func TestDryRun_randomSpellingsNeverAct(t *testing.T) {
	n1, _, _ := newCluster(t)
	n1.canned = map[string]Reply{"n2": {Status: http.StatusOK, Body: struct{}{}}}
	handler := n1.server().Handler()
	acts := func(query string) bool {
		n1.lastChange = nil
		call(t, handler, "root", "POST", "/api/v1/streams/%2F/s/trim"+query, json.RawMessage(`{"all":true}`))
		return n1.lastChange != nil && !strings.Contains(string(n1.lastChange), `"dry_run":true`)
	}
	random := rand.New(rand.NewPCG(1, 0))
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	for range 1000 {
		before := pick("?", "?"+pick("x", "x=", "x=1")+pick("&", "?", "&?", "&amp;", ";"))
		name := pick("", "", "--", "%20") + pick("dry", "Dry", "DRY") + pick("_", "-", "") + pick("run", "Run", "RUN", "run%20")
		after := pick("", "&y=2", "?y=2")
		if query := before + name + pick("=true", "=True", "=1", "=yes", "") + after; acts(query) {
			t.Fatalf("%s acts", query)
		}
		if query := "?note=" + name + "&" + name + "=false"; !acts(query) {
			t.Fatalf("%s does not act", query)
		}
	}
}

// The server can't read UTF-16, and a handler that reads no body would act on such a request.
func TestDryRun_inUTF16IsRefused(t *testing.T) {
	wide := func(text string) string { return strings.Join(strings.Split(text, ""), "\x00") }
	for body, refused := range map[string]bool{
		"\xFF\xFE" + wide(`{"dry_run": true}`) + "\x00":   true,
		"\xFE\xFF\x00" + wide(`{"a":1,"Dry-Run":true}`):   true,
		wide("\r\n{\r\n\"dry_run\" : true}") + "\x00":     true,
		"\xFF\xFE" + wide(`{"name": "dry_run"}`) + "\x00": false,
		"\x02\x00\x00\x00\x10" + `{"dry_run":true}`:       false, // a message in a backup
	} {
		if _, _, err := moveDryRun([]byte(body), false, false); (err != nil) != refused {
			t.Errorf("%q: got %v", body, err)
		}
	}
}

// FuzzMoveDryRun: a handler that decodes the moved body agrees with the server, and a dry run stays one.
func FuzzMoveDryRun(f *testing.F) {
	for _, body := range []string{"", "null", `{"all":true}`, `{"DRY_RUN":true,"dry_run":false}`, `{"dry_run":null}`, `{"dry_run":1}`, `{"dry\u005frun":true}`, "dry_run=true", "\x00dry_run"} {
		f.Add([]byte(body), false)
		f.Add([]byte(body), true)
	}
	f.Fuzz(func(t *testing.T, body []byte, inQuery bool) {
		moved, dryRun, err := moveDryRun(body, inQuery, true)
		if err != nil {
			return
		}
		var before, after TrimRequest
		_, _ = json.Unmarshal(body, &before), json.Unmarshal(moved, &after)
		if asked := inQuery || before.DryRun; asked && !dryRun || after.DryRun != dryRun {
			t.Errorf("%q became %q; dry run: %v", body, moved, dryRun)
		}
	})
}
