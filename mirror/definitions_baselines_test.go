package mirror

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
)

// The feed leaves "ops" alone, whose hash differs from the start.
func TestPlanBaselines_comparesTheSourceWithItsEarlierSelf(t *testing.T) {
	const (
		user  = `"users": [{"name": "ops", "password_hash": "other"}]`
		right = `, "permissions": [{"vhost": "/", "user": "ops"}]`
	)
	for later, want := range map[string]string{
		user + right: "",
		user:         `permission "ops"`,
		"":           `user "ops"`,
		`"users": [{"name": "ops", "password_hash": "new"}]` + right:                                     `password "ops"`,
		`"users": [{"name": "ops", "password_hash": "other", "limits": {"max-connections": 0}}]` + right: `user limit "ops: max-connections"`,
		user + right + `, "topic_permissions": [{"vhost": "/", "user": "ops", "exchange": "x"}]`:         `topic permission "ops: x"`,
	} {
		view, f := standby(t)
		for _, source := range []string{user + right, later, later} {
			baselines := planBaselines(ownershipOf(view, f), catalogOf(t, source).Definitions)
			view, _, _ = view.Do(catalog.Command{Body: &catalog.RecordBaselines{Feed: f.Name, Baselines: baselines}})
		}
		if got := titlesOf(notCopied(view)); got != want {
			t.Errorf("%s: got %q, want %q", later, got, want)
		}
	}
}

// The feed leaves "ops" alone. An operator repeats the source's change here, where the permission has a groups pattern.
func TestPlanBaselines_groups(t *testing.T) {
	for later, want := range map[string]string{
		`"read": "^a"`:                    "",
		`"read": "^a", "groups": "^ops$"`: "",
		`"read": "^a", "groups": "^$"`:    `permission "ops"`,
	} {
		view, f := standby(t)
		view, _, _ = view.Do(catalog.Command{Body: &catalog.SetPermission{VHost: "/", User: "ops", Read: "^a", Groups: "^ops$"}})
		for _, patterns := range []string{`"read": ".*"`, later} {
			source := catalogOf(t, `"users": [{"name": "ops"}], "permissions": [{"vhost": "/", "user": "ops", `+patterns+`}]`)
			view, _, _ = view.Do(catalog.Command{Body: &catalog.RecordBaselines{Feed: f.Name, Baselines: planBaselines(ownershipOf(view, f), source.Definitions)}})
		}
		if got := titlesOf(notCopied(view)); got != want {
			t.Errorf("%s: got %q, want %q", later, got, want)
		}
	}
}

func TestIsIgnored_untilTheSameChangeIsMade(t *testing.T) {
	old := catalog.Baseline{Item: permissionItem("/", "app"), Source: "none", Here: "all", Ignored: true}
	for here, want := range map[string]bool{"all": true, "some": true, "none": false} {
		if got := isIgnored(old, catalog.Baseline{Item: old.Item, Source: old.Source, Here: here}); got != want {
			t.Errorf("with %s here: got %v", here, got)
		}
	}
}

// The source has changed the tags of "ops" before that user runs the failback.
func TestPlanBaselines_namesTheTagsOfWhoeverReplaces(t *testing.T) {
	for _, c := range []struct {
		replace bool
		tags    string
		named   int
	}{{false, "monitoring", 0}, {true, "monitoring", 1}, {true, "administrator,monitoring", 0}} {
		view, f := standby(t)
		f.Replace = c.replace
		source := catalogOf(t, `"users": [{"name": "ops", "password_hash": "other", "tags": "`+c.tags+`"}]`).Definitions
		if got := ignoredAmong(planBaselines(ownershipOf(view, f), source)); len(got) != c.named {
			t.Errorf("%+v: these are named: %v", c, got)
		}
	}
}
