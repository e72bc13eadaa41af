//go:build cases

package mirrors

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

// partlyMoved returns a source with the user "app", and a standby that has promoted "orders" and still follows "other".
func partlyMoved(t *testing.T) (a, b rig.Site) {
	a, b = twoSites(t)
	addUser(a, "app", "app", "management")
	put(a, "permissions/%2F/app", object{"configure": "", "write": ".*", "read": ".*"})
	a.Run("stream create orders")
	a.Run("stream create other")
	harness.Must(t, send(a, "app", "%2F", "orders", "first"))
	b.Run("mirror create dr --all", from(a))
	b.Run("mirror status dr --wait")
	b.Run("mirror promote dr --stream orders --accept publisher")
	return a, b
}

func TestPromoted_isReportedUntilItIsCopiedAgain(t *testing.T) {
	t.Parallel()
	a, b := partlyMoved(t)
	b.Expect(7, "its source is not demoted", "mirror switch dr --dry-run")
	b.Run("mirror status dr --wait")

	harness.Must(t, send(a, "app", "%2F", "orders", "second"))
	b.Expect(7, "promoted at offset 1", "mirror promote dr")
	b.Expect(8, "name taken", "mirror status dr")

	b.Run("stream delete orders --yes")
	remove(a, "users/app")
	readNow(b, "dr")
	b.Await("orders", mirror.CaughtUp, 2)
	same(t, "app exists", strings.Contains(defined(b), `"app"`), false)
}

func TestPromoted_isReportedIfRabbitGoesOn(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	source.Replace("s", user(0, "a"))
	source.Replace("other", user(0, "a"))
	site.Run("mirror create old", source.Flags...)
	site.Run("mirror status old --wait")
	site.Run("mirror promote old --stream s")
	site.Run("mirror promote old --dry-run")
	source.Replace("s", user(0, "a"), user(1, "b"))
	site.Expect(7, "promoted at offset 1", "mirror promote old")
}

func TestPromoted_keepsItsUsersUnderANewFeed(t *testing.T) {
	t.Parallel()
	a, b := partlyMoved(t)
	remove(a, "users/app")
	for _, create := range []string{"mirror create dr --all", "mirror create dr --all --replace"} {
		b.Run("mirror delete dr")
		b.Run(create, from(a))
		harness.Must(t, send(b, "app", "%2F", "orders", "moved"))
	}
}

func TestPromoted_keepsMessagesBeyondMaxAge(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	source.SetMaxAge("10m")
	source.Replace("s", user(0, "a"))
	site.Run("mirror create old", source.Flags...)
	site.Run("mirror status old --wait")
	site.Expect(7, "--lift-max-age", "mirror promote old")
	site.Expect(0, "max-age deletes 1 message", "mirror promote old --force --shorten-retention --dry-run")
	site.Expect(0, "counts from the promotion", "mirror promote old --force")
	harness.Must(t, site.Call("POST", "/api/v1/streams/%2F/s/retention/run", nil, nil))
	same(t, "R3: the messages", int(describe(site, "s").Messages), 1)
}

func TestPromoted_doesNotFollowItsFormerSource(t *testing.T) {
	t.Parallel()
	a, b := partlyMoved(t)
	b.Run("mirror promote dr --force")
	for _, flags := range []string{"--all", "--all --replace", "--replace --stream orders", "--replace --stream other"} {
		b.Expect(7, "was promoted from this source", "mirror create dr "+flags, from(a))
	}
	a.Run("mirror create back --all --replace --dry-run", from(b))
	b.Run("mirror create dr --all --replace --force", from(a))
	b.Await("orders", mirror.CaughtUp, 1)
	b.Expect(3, "", "stream describe orders.before-failback")
	b.Run("stream describe orders.before-failback-drill")
}
