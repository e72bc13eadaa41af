package management

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
)

// The catalog records the changes of these calls, except that package admin records closed connections,
// and that publishing and feature flags change nothing. A new call needs such a decision.
func TestRoutes_haveADecisionAboutTheirRecord(t *testing.T) {
	decided := strings.Fields(`definitions definitions/* queues/*/* exchanges/*/* stream/super-streams/*/* rebalance/queues
		bindings/*/e/*/q/* bindings/*/e/*/q/*/* bindings/*/e/*/e/* bindings/*/e/*/e/*/* policies/*/* operator-policies/*/*
		vhosts/* vhosts/*/deletion/protection vhost-limits/*/* users/* user-limits/*/* permissions/*/* topic-permissions/*/* topic-permissions/*/*/*
		connections/* connections/username/* stream/connections/*/* exchanges/*/*/publish feature-flags/*/enable`)
	for _, r := range routes(&backend{Server: &admin.Server{}}, files{}) {
		path := regexp.MustCompile(`\{\w+\}`).ReplaceAllString(strings.TrimPrefix(r.Path, "/api/"), "*")
		if r.Method != "GET" && !slices.Contains(decided, path) {
			t.Errorf("nobody has decided who records %s %s", r.Method, r.Path)
		}
	}
}

// The integration tests take the calls and their tags from the docs, so this test makes
// them cover every route.
func TestRoutes_matchTheDocs(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/management.md")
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
