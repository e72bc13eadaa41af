//go:build cases

package mirrors

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

// twoSites returns a source with the user "mover", and an empty standby.
func twoSites(t *testing.T) (a, b rig.Site) {
	a = rig.Site{T: t, Node: harness.Start(t)}
	b = rig.Site{T: t, Node: harness.Start(t)}
	addUser(a, "mover", rig.SourcePassword, "administrator")
	return a, b
}

// addUser gives the user a hash of RabbitMQ's, which costs less to check than one of Millrace's.
func addUser(s rig.Site, name, password, tags string) {
	digest := sha256.Sum256([]byte("salt" + password))
	put(s, "users/"+name, object{"password_hash": append([]byte("salt"), digest[:]...), "tags": tags})
}

// manage makes a call on a site's management port. The user's password is its name.
func manage(s rig.Site, user, method, path string, body any) ([]byte, error) {
	text, _ := json.Marshal(body)
	answer := s.Request(method, s.Management+"/api/"+path, text, harness.As(user, user), harness.Header("Content-Type", "application/json"))
	return []byte(answer.Body), answer.Failure()
}

type object = map[string]any

// put declares something as the administrator.
func put(s rig.Site, path string, body object) {
	s.T.Helper()
	_, err := manage(s, "guest", "PUT", path, body)
	harness.Must(s.T, err)
}

// send returns nil if the site has confirmed the message. vhost must be escaped.
func send(s rig.Site, user, vhost, stream, text string) error {
	answer, err := manage(s, user, "POST", "exchanges/"+vhost+"/amq.default/publish", object{
		"routing_key": stream, "payload": text, "payload_encoding": "string", "properties": object{},
	})
	if err == nil && !bytes.Contains(answer, []byte("true")) {
		err = fmt.Errorf("it has no route: %s", answer)
	}
	return err
}

// RabbitMQ never deletes its newest segment, so an idle stream holds more than its max-age.
func TestPromote_keepsUnreadMessagesBeyondMaxAge(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	source.SetMaxAge("10m")
	for name, stored := range map[string]uint64{"unread": 0, "given-up": 0, "read": 2} {
		source.Replace(name, user(0, "a"), user(1, "b"), user(2, "c"), delta(3, stored))
	}
	young := user(0, "a")
	young.Timestamp += 55 * 60_000
	source.Replace("young", young)
	site.Run("mirror create old", source.Flags...)
	site.Run("mirror status old --wait")

	report := site.Expect(7, "--lift-max-age", "mirror promote old")
	for _, part := range []string{`unread    max-age deletes 3 messages before offset 3, unread by "c"`, "refuses  retention  /      read      max-age deletes 3 messages"} {
		if !strings.Contains(report, part) {
			t.Errorf("the report lacks %q:\n%s", part, report)
		}
	}
	site.Expect(0, "counts from the promotion", "mirror promote old --force --dry-run")
	site.Expect(0, "accepted  retention", "mirror promote old --stream given-up --shorten-retention")
	site.Expect(0, "its max-age of 10m is lifted, which keeps 3 messages", "mirror promote old --lift-max-age")
	for name, want := range map[string]string{"unread": "3 ", "read": "3 ", "given-up": "0 10m", "young": "1 10m"} {
		rig.Eventually(t, "V21: "+name+" has "+want, func() bool {
			harness.Must(t, site.Call("POST", "/api/v1/streams/%2F/"+name+"/retention/run", nil, nil))
			s := describe(site, name)
			return fmt.Sprint(s.Messages, " ", s.Arguments["max-age"]) == want
		})
	}
}

// A promotion names a virtual host that has no feed, also when the source is gone.
func TestPromote_namesWhatStaysOnTheSource(t *testing.T) {
	t.Parallel()
	a, b := twoSites(t)
	for _, s := range []rig.Site{a, b} {
		s.Run("vhost add shop")
		s.Run("stream create orders --vhost shop") // as an import does
	}
	a.Run("stream create followed")
	a.Run("stream create other")
	b.Run("mirror create dr --stream followed", from(a))
	b.Await("followed", mirror.CaughtUp, 0)
	check := func(report string) {
		t.Helper()
		for _, part := range []string{`no feed follows the source's virtual host "shop", which has "orders"`, `has copied nothing into them: "orders"`, "the feed does not select it"} {
			if !strings.Contains(report, part) {
				t.Errorf("the report lacks %q:\n%s", part, report)
			}
		}
	}
	check(b.Run("mirror promote dr --dry-run"))
	a.Kill()
	check(b.Expect(0, "the source does not answer", "mirror promote dr --force --dry-run"))
	b.Expect(0, "may take messages for these streams when it is back", "mirror promote dr --force --dry-run")
	b.Kill()
	b.Restart()
	b.Expect(0, "the definitions were not compared", "mirror promote dr --force")
}

// Even a silent publisher on the source makes a promotion refuse. A mere connection causes only a
// note.
func TestPromote_refusesWhileAPublisherIsConnected(t *testing.T) {
	t.Parallel()
	a, b := twoSites(t)
	a.Run("stream create orders")
	b.Run("mirror create dr", from(a))
	silent, err := a.Connect().DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "orders"})
	harness.Must(t, err)
	b.Expect(7, `"orders": the source still has a publisher of user "guest"`, "mirror promote dr")
	harness.Must(t, silent.Close(t.Context()))
	b.Expect(0, `user "guest" is connected to the source`, "mirror promote dr")
}

// A promotion refuses if only some of its sources are demoted. If none is, its report says so.
func TestPromote_refusesIfOnlySomeSourcesAreDemoted(t *testing.T) {
	t.Parallel()
	a, b := twoSites(t)
	a.Run("stream create orders")
	a.Run("stream create invoices")
	b.Run("mirror create dr", from(a))
	b.Expect(0, "the source still takes messages", "mirror promote dr --dry-run")
	a.Run("stream demote orders")
	b.Expect(7, `"invoices": its source is not demoted`, "mirror promote dr")
	a.Run("stream demote invoices")
	if report := b.Run("mirror promote dr"); strings.Contains(report, "writable") {
		t.Errorf("all are demoted, but:\n%s", report)
	}
}

// Operators take the write permission away to stop publishers, and the feed copies that.
func TestPromote_refusesAWritePermissionThatWasJustTakenAway(t *testing.T) {
	t.Parallel()
	a, b := twoSites(t)
	a.Run("stream create orders")
	addUser(a, "app", "app", "")
	a.Run("permission set app --vhost / --read . --write .")
	b.Run("mirror create dr --all", from(a))
	put(a, "permissions/%2F/app", object{"configure": "", "write": "", "read": "."})
	b.Expect(7, `user "app" could write to "orders", "amq.default" until`, "mirror promote dr")
	a.Run("permission set app --vhost / --read . --write .")
	b.Run("mirror promote dr")
}

func TestPromote_printsOffsetsThatOtherCommandsTake(t *testing.T) {
	t.Parallel()
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	source.Replace("s", user(287_585, "a"), user(287_586, "b"))
	site.Run("mirror create old", source.Flags...)
	site.Expect(0, " 287587 ", "mirror status old --wait")
	site.Expect(0, " 287587 ", "mirror promote old")
	site.Expect(0, "287,587", "stream describe s")
	same(t, "R3: the message", site.Node.Run(t, "consume", "s", "--raw", "--offset", "287,586", "--count", "1").Want(0), "b\n")
	site.Run("tracking set s c 287,586")
	site.Run("stream trim s --before 287,586 --dry-run")
	site.Expect(2, "is not a position", "tracking set s c 28,7586")
}
