package plan

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
)

func policyText(vhost, name, pattern, age string) string {
	return fmt.Sprintf(`{"policies": [{"vhost": %q, "name": %q, "pattern": %q, "apply-to": "streams", "definition": {"max-age": %q}}]}`, vhost, name, pattern, age)
}

func policiesOf(t *testing.T, text string) *Policies {
	t.Helper()
	var g Policies
	for _, p := range parse(t, text).AllPolicies() {
		if err := g.Add(&p); err != nil {
			t.Fatal(err)
		}
	}
	return &g
}

func TestPolicies_TakeMissing(t *testing.T) {
	for _, row := range []struct {
		name, cluster      string
		missing, differing int
	}{
		{"no policy", "{}", 1, 0},
		{"the same", policyText("/", "p", "^a", "7D"), 0, 0},
		{"another limit", policyText("/", "p", "^a", "1D"), 0, 1},
		{"another virtual host", policyText("shop", "p", "^a", "7D"), 1, 0},
	} {
		f := parse(t, policyText("/", "p", "^a", "7D"))
		missing, differing := policiesOf(t, row.cluster).TakeMissing(f)
		if len(missing) != row.missing || len(differing) != row.differing || len(f.AllPolicies()) > 0 {
			t.Errorf("%s: missing %v, differing %v, left %v", row.name, missing, differing, f.AllPolicies())
		}
	}
}

// The stream "a" had seven days from a policy.
func TestPolicies_Judge(t *testing.T) {
	for _, row := range []struct {
		name, cluster string
		lowered       bool
	}{
		{"no policy", "{}", false},
		{"the same limit", policyText("/", "p", "^a", "7D"), false},
		{"a lower one", policyText("/", "p", "^a", "1D"), true},
		{"for other streams", policyText("/", "p", "^b", "1D"), false},
	} {
		b := &backup.Begin{Description: archive.Description{
			VHost: "/", Name: "a", Arguments: map[string]string{"max-age": "7D"}, Set: map[string]string{}, ConfigsFirst: true,
		}}
		change, err := policiesOf(t, row.cluster).Judge(b)
		if err != nil || (change.Lowered != "") != row.lowered {
			t.Errorf("%s: got %+v, %v", row.name, change, err)
		}
		if b.ConfigsFirst {
			t.Errorf("%s: the request keeps a field that release 0.10 refuses", row.name)
		}
	}
}
