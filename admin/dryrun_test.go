package admin

import (
	"encoding/json"
	"net/http"
	"testing"
)

// An older leader reads dry_run only from the body, and ignores it in the query.
func TestDryRun_isForwardedInTheBody(t *testing.T) {
	n1, _, _ := newCluster(t)
	n1.canned = map[string]Reply{"n2": {Status: http.StatusOK, Body: struct{}{}}}
	for _, row := range []struct{ method, path string }{{"POST", "trim"}, {"PUT", "tracking/app"}, {"POST", "tracking/copy"}, {"POST", "tracking/expire"}} {
		n1.lastChange = nil
		call(t, n1.server().Handler(), "root", row.method, "/api/v1/streams/%2F/s/"+row.path+"?dry_run=true", map[string]bool{"dry_run": false})
		if got := string(n1.lastChange); got != `{"dry_run":true}` {
			t.Errorf("%s: the leader gets %q", row.path, got)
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
