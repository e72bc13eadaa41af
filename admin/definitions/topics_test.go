package definitions

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
)

func tenantFile(topics string) []byte {
	return []byte(`{"users": [{"name": "acme"}], "permissions": [{"user": "acme", "vhost": "/", "write": ".*", "read": ".*"}],
		"topic_permissions": [{"user": "acme", "vhost": "/", ` + topics + `}]}`)
}

func TestPlan_topicPermissions(t *testing.T) {
	accessOnly := asGuest
	accessOnly.AccessOnly = true
	file := tenantFile(`"exchange": "amq.topic", "write": "^(?!{username}\\.secret$)", "read": "^acme\\."`)
	for _, options := range []Options{asGuest, accessOnly} {
		p, report := plan(t, file, newCluster("0.10.0"), options)
		copied, _ := plan(t, encode(Export(p.state)), newCluster("0.10.0"), options)
		for _, s := range []*catalog.State{p.state, copied.state} {
			allows := func(a catalog.Action, key string) bool { return s.AllowsKey("/", "acme", a, "amq.topic", key) }
			if !allows(catalog.Read, "acme.#") || allows(catalog.Read, "#") ||
				!allows(catalog.Write, "acme.open") || allows(catalog.Write, "acme.secret") || allows(catalog.Write, "acme.secret\n") {
				t.Errorf("the user has other keys than the file says:\n%s", report)
			}
		}
		if _, last := p.steps[len(p.steps)-1].command.(*catalog.SetPermission); !last {
			t.Errorf("the user has the permission before its limit:\n%s", report)
		}
		if again, report := plan(t, file, p.state, options); len(again.steps) > 0 {
			t.Errorf("a second import changes something:\n%s", report)
		}
	}
}

func TestPlan_noPermissionWithoutItsTopicPermission(t *testing.T) {
	for _, row := range []struct {
		topics, says string
		granted      bool
	}{
		{`"exchange": "amq.topic", "write": "(a)\\1", "read": ""`, "can't be translated", false},
		{`"exchange": "amq.topic", "write": ".*", "read": "^acme"`, "created", true},
		{`"write": "^acme", "read": "^acme"`, "names no exchange", false},
	} {
		p, report := plan(t, tenantFile(row.topics), newCluster("0.10.0"), Options{})
		_, granted := p.state.Permission("/", "acme")
		named := slices.ContainsFunc(p.Report.With(Skipped), func(e Entry) bool { return e.Kind == "permission" })
		if granted != row.granted || named == granted || !strings.Contains(report, row.says) {
			t.Errorf("%s: granted %t, want %t and %q:\n%s", row.topics, granted, row.granted, row.says, report)
		}
	}
}
