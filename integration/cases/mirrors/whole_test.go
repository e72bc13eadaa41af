//go:build cases

package mirrors

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

// define imports definitions, and expects an exit code and a part of the output.
func define(s rig.Site, code int, part, text string) {
	s.T.Helper()
	path := filepath.Join(s.T.TempDir(), "definitions.json")
	harness.Must(s.T, os.WriteFile(path, []byte(text), 0o600))
	s.Expect(code, part, "import definitions", path)
}

// defined returns a line for each definition of a site, except those that hold one of the words.
func defined(s rig.Site, except ...string) string {
	s.T.Helper()
	file := rig.GetJSON[backup.Catalog](s.T, s.Node, backup.Path+"catalog").Definitions
	var lines []string
	for _, section := range []any{file.VHosts, file.Users, file.Permissions, file.TopicPermissions, file.Parameters, file.Policies, file.Queues, file.Exchanges, file.Bindings} {
		var entries []json.RawMessage
		text, err := json.Marshal(section)
		harness.Must(s.T, errors.Join(err, json.Unmarshal(text, &entries)))
		for _, e := range entries {
			if !slices.ContainsFunc(except, func(word string) bool { return strings.Contains(string(e), `"`+word+`"`) }) {
				lines = append(lines, string(e))
			}
		}
	}
	return "\n" + strings.Join(lines, "\n")
}

// readNow makes a feed read its source, as a promotion does.
func readNow(s rig.Site, feed string) {
	s.Node.Run(s.T, "mirror", "promote", feed, "--dry-run", "--stream", "none")
}

func remove(s rig.Site, path string) {
	s.T.Helper()
	harness.Must(s.T, s.Request("DELETE", s.Management+"/api/"+path, nil).Failure())
}

const shop = `{
 "vhosts": [{"name": "shop", "description": "The shop", "limits": {"max-connections": 90}}],
 "users": [{"name": "app", "password": "a", "tags": [], "limits": {"max-connections": 9}}, {"name": "old", "password": "o", "tags": []}],
 "permissions": [{"user": "guest", "vhost": "shop", "configure": ".*", "write": ".*", "read": ".*"},
  {"user": "app", "vhost": "shop", "configure": "", "write": "^events$", "read": ".*"},
  {"user": "old", "vhost": "shop", "configure": "", "write": "", "read": ".*"}],
 "topic_permissions": [{"user": "app", "vhost": "shop", "exchange": "events", "write": "^eu", "read": ".*"}],
 "policies": [{"vhost": "shop", "name": "week", "pattern": "^orders", "definition": {"max-age": "7D"}}],
 "queues": [{"vhost": "shop", "name": "orders", "type": "stream"}, {"vhost": "shop", "name": "gone", "type": "stream"}, {"vhost": "/", "name": "orders", "type": "stream"}],
 "exchanges": [{"vhost": "shop", "name": "events", "type": "topic"}, {"vhost": "shop", "name": "spare", "type": "fanout"}],
 "bindings": [{"vhost": "shop", "source": "events", "destination": "orders", "routing_key": "eu.#"},
  {"vhost": "shop", "source": "events", "destination": "orders", "routing_key": "us"},
  {"vhost": "shop", "source": "spare", "destination": "gone", "routing_key": ""}]}`

// A feed of a whole cluster follows changes and deletions of definitions. The test also covers
// users that existed before, a promoted stream, and the way back.
func TestAll_followsAMillraceCluster(t *testing.T) {
	t.Parallel()
	a, b := rig.Site{T: t, Node: harness.Start(t)}, rig.Site{T: t, Node: harness.Start(t)}
	a.Run("user add mover --tags administrator")
	a.Run("user add ops --tags administrator")
	b.Run("user add ops --tags monitoring")
	b.Run("user add local --tags administrator")
	define(a, 0, "", shop)
	b.Expect(2, "takes no --vhost", "mirror create dr --all --vhost shop", from(a))
	b.Expect(0, "would create feed dr with 3 mirrors", "mirror create dr --all --dry-run", from(a))
	b.Run("mirror create dr --all", from(a))
	own := []string{"guest", "ops", "local"}
	same(t, "the definitions", defined(b, own...), defined(a, own...))
	if list := b.Run("user list"); !strings.Contains(list, "monitoring") {
		t.Errorf("a user that was there before has changed:\n%s", list)
	}
	a.Expect(7, "follows it with --all", "mirror create back --all", from(b))

	// A feed with a new login still knows what is its own.
	b.Run("mirror delete dr")
	b.Run("mirror create dr --all", from(a))
	define(a, 0, "", `{"vhosts": [{"name": "later"}], "queues": [{"vhost": "later", "name": "new", "type": "stream"}]}`)
	a.Run("policy set week ^orders --vhost shop --max-age 3d --yes")
	for _, path := range []string{"users/old", "users/ops", "bindings/shop/e/events/q/orders/us", "queues/shop/gone", "exchanges/shop/spare", "topic-permissions/shop/app", "vhost-limits/shop/max-connections"} {
		remove(a, path)
	}
	readNow(b, "dr")
	own = append(own, "gone", "spare")
	same(t, "the changed definitions", defined(b, own...), defined(a, own...))
	for _, kept := range []string{`"name":"ops"`, `"name":"local"`, `"name":"gone"`, `"source":"spare"`} {
		if !strings.Contains(defined(b), kept) {
			t.Errorf("the standby has lost %s", kept)
		}
	}
	b.Run("stream delete gone --vhost shop --yes")

	for i := range 6 {
		define(a, 0, "", fmt.Sprintf(`{"users": [{"name": "u%d", "tags": []}]}`, i))
	}
	readNow(b, "dr")
	for i := range 6 {
		remove(a, fmt.Sprint("users/u", i))
	}
	readNow(b, "dr")
	b.Expect(8, "6 definitions would be deleted at once", "mirror status dr --wait")
	same(t, "the users that wait", strings.Count(defined(b), `"name":"u`), 6)
	b.Expect(0, "deletion of user u5", "mirror resume dr")
	b.Run("mirror status dr")
	same(t, "the definitions after the deletions", defined(b, own[:3]...), defined(a, own[:3]...))

	// A promoted stream keeps its binding, its limit and its users.
	b.Expect(2, "name one with --vhost", "mirror resume dr --stream orders")
	harness.Must(t, b.Call("POST", mirror.Path+"/promote", mirror.Request{Feed: "dr", VHost: "shop", Streams: []string{"orders"}, Force: true}, nil))
	remove(a, "exchanges/shop/events")
	a.Run("policy set week ^orders --vhost shop --max-age 1d --yes")
	remove(a, "permissions/shop/app")
	readNow(b, "dr")
	if now := defined(b); !strings.Contains(now, "eu.#") || !strings.Contains(now, "3D") || !strings.Contains(now, "^events$") {
		t.Errorf("the promoted stream has changed: %s", now)
	}
	same(t, "the audit lines of the source", len(regexp.MustCompile("hashes of passwords.*mover").FindAllString(a.Log(), -1)), 1)

	// The way back takes the rights of the new site.
	b.Run("mirror promote dr --force")
	b.Expect(0, "[]", "mirror list -o json")
	remove(b, "users/app")
	b.Run("stream create orders.before-failback") // left from an earlier failback
	a.Run("stream create late")                   // the standby never got it
	a.Expect(8, "its messages are only here", "mirror create back --all --replace --dry-run", from(b))
	created := a.Expect(8, "leaves some definitions out", "mirror create back --all --replace", from(b))
	same(t, "the streams that status leaves out", strings.Count(a.Run("mirror status back --wait"), "only here"), 1)
	for _, want := range []string{`(?m)^stream +late +/ +left out `, `(?m)^orders +/ .*kept as "orders.before-failback-2"`, `(?m)^user +app +- +deleted `} {
		if !regexp.MustCompile(want).MatchString(created) {
			t.Errorf("want %s in:\n%s", want, created)
		}
	}
	apart := []string{"guest", "late", "orders.before-failback", "orders.before-failback-2", "new.before-failback"}
	same(t, "the definitions on the way back", defined(a, apart...), defined(b, apart...))
}

func TestAll_listsWhatItCannotCopyFromRabbit(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	source.SetSections(`{"vhosts": [{"name": "/"}],
 "queues": [{"vhost": "/", "name": "s", "arguments": {"x-queue-type": "stream"}}, {"vhost": "/", "name": "jobs", "arguments": {"x-queue-type": "quorum"}}],
 "parameters": [{"vhost": "/", "component": "shovel", "name": "carry", "value": {}}],
 "bindings": [{"vhost": "/", "source": "amq.topic", "destination": "s", "routing_key": "#"}, {"vhost": "/", "source": "amq.topic", "destination": "jobs"}]}`)
	source.Replace("s", user(0, "a"))
	site.Expect(8, "leaves some definitions out", "mirror create old --all", source.Flags...)
	out := site.Run("mirror status old --wait")
	if !strings.Contains(out, "quorum queue") || !strings.Contains(out, "shovel") || !strings.Contains(defined(site), "amq.topic") {
		t.Errorf("the status is:\n%s%s", out, defined(site))
	}
}

// The cluster has an administrator of its own, and so no guest.
func TestAll_leavesNoAdministratorOfRabbitUnnamed(t *testing.T) {
	t.Parallel()
	for write, note := range map[string]string{"": `user "mover" may only read`, ".*": `copied the administrator "mover"`} {
		source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
		site.Run("user add ops --tags administrator")
		site.Run("user delete guest --yes")
		ops := func(line string, args ...string) string {
			return site.Run(line, append([]string{"--user", "ops", "--password-file", rig.WriteFile(t, "pw", rig.SourcePassword)}, args...)...)
		}
		source.SetSections(`{"vhosts": [{"name": "/"}], "queues": [{"vhost": "/", "name": "s", "arguments": {"x-queue-type": "stream"}}],
 "users": [{"name": "mover", "tags": ["administrator"]}, {"name": "guest", "tags": ["administrator"]}],
 "permissions": [{"user": "mover", "vhost": "/", "configure": "", "write": "` + write + `", "read": ".*"}]}`)
		source.Replace("s", user(0, "a"))
		ops("mirror create old --all", source.Flags...)
		if out := ops("mirror promote old"); !strings.Contains(out, note) || !strings.Contains(out, `copied the administrator "guest"`) || strings.Contains(out, "none here") {
			t.Errorf("the report is:\n%s", out)
		}
		same(t, "mover exists", strings.Contains(ops("user list"), "mover"), write != "")
	}
}

// The source has "s" in another virtual host than the feed's.
func TestImport_leavesTheSourcesStreamsToFeeds(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	const theirs = `{"vhosts": [{"name": "/"}, {"name": "v"}], "queues": [{"vhost": "v", "name": "s", "type": "stream"}]}`
	source.SetSections(theirs)
	site.Run("mirror create old", source.Flags...)
	define(site, 1, "left to a feed", theirs)
	define(site, 0, "", `{"queues": [{"vhost": "/", "name": "ours", "type": "stream"}]}`)
	if now := defined(site); strings.Contains(now, `"name":"s"`) {
		t.Errorf("it has an empty twin: %s", now)
	}
}
