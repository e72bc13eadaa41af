package management

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
)

// The catalog records the changes below these paths, and Clients.Close the end of a connection.
// Publishing and feature flags change nothing. A call below another path needs such a decision.
func TestRoutes_haveADecisionAboutTheirRecord(t *testing.T) {
	decided := regexp.MustCompile(`^/api/(definitions|queues|exchanges|bindings|stream/super-streams|vhosts|users|(topic-)?permissions|` +
		`(vhost|user)-limits|(operator-)?policies|rebalance|(stream/)?connections|feature-flags)(/|$)`)
	for _, r := range routes(&backend{Server: &admin.Server{}}, files{}) {
		if r.Method != "GET" && !decided.MatchString(r.Path) {
			t.Errorf("nobody has decided who records %s %s", r.Method, r.Path)
		}
	}
}

// The integration tests take the calls and their tags from the docs, so this test makes
// them cover every route.
func TestRoutes_matchTheDocs(t *testing.T) {
	page, err := os.ReadFile("../../docs/management.md")
	if err != nil {
		t.Fatal(err)
	}
	rights := map[string]admin.Right{"management": admin.Tenant, "policymaker": admin.Policymaker, "monitoring": admin.Monitor, "administrator": admin.Administrator}
	documented := map[string]admin.Right{}
	for _, row := range regexp.MustCompile("(?m)^\\| ([A-Z, ]+) \\| (`.*`) \\| (\\w+) \\|").FindAllStringSubmatch(string(page), -1) {
		for method := range strings.SplitSeq(row[1], ", ") {
			for path := range strings.SplitSeq(row[2], ", ") {
				documented[method+" /api/"+strings.Trim(path, "`")] = rights[row[3]]
			}
		}
	}
	for _, r := range routes(&backend{Server: &admin.Server{}}, files{}) {
		call := r.Method + " " + r.Path
		if !strings.HasSuffix(call, "{$}") && documented[call] != r.Right {
			t.Errorf("the docs lack %s, or give it another tag", call)
		}
		delete(documented, call)
	}
	for call := range documented {
		t.Errorf("%s has no route", call)
	}
}
