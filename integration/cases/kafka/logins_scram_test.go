//go:build cases

package kafka

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/nettest"
)

// addScramUser makes a user with keys, whose password is its name.
func addScramUser(t *testing.T, n *harness.Node, name string) {
	t.Helper()
	n.Run(t, "MILLRACE_NEW_PASSWORD="+name, "user", "add", name, "--scram").Want(0)
	permit(t, n, "/", name, everything)
}

func TestScram_logsIn(t *testing.T) {
	t.Parallel()
	port, err := nettest.TakePort()
	harness.Must(t, err)
	secure := &harness.Node{Kafka: fmt.Sprint("localhost:", port)}
	n := harness.StartSecure(t, harness.WithKafka, refuseAtOnce, "--kafka-tls-addr", secure.Kafka)
	const user = "a=b,c" // SCRAM escapes both
	addScramUser(t, n.Node, user)
	n.Run(t, "user", "list").Want(0, "password,SCRAM-SHA-256,SCRAM-SHA-512")
	n.Run(t, "user", "passwd", user, "--scram", "--no-password").Want(terminal.BadUsage)
	n.Request("PUT", "/api/v1/users/guest/password", admin.Secret{Scram: true}).Want(t, 400)
	run(t, n.Node, "vhost add shop")
	permit(t, n.Node, "shop", user, everything)
	dial(t, n.Node).create("orders", 1)
	for _, m := range bothKeys {
		c := franz(t, secure.Kafka, kgo.DialTLSConfig(n.Client(t, "")), kgo.SASL(byScram(m, user, user)))
		harness.Must(t, c.ProduceSync(bounded(t), &kgo.Record{Topic: "orders"}).FirstErr())
	}
	inShop := over(t, tls.Client(dial(t, secure), n.Client(t, "guest"))) // SASL goes before a certificate
	a := inShop.logInBy(byScram(sha512Keys, "shop:"+user, user))
	same(t, "the code and the lifetime", fmt.Sprint(a.ErrorCode, a.SessionLifetimeMillis), "0 0")
	same(t, "the topics in another virtual host", inShop.topics(), "")
	n.Run(t, "connection", "list", "-o", "json").Want(0, "SCRAM-SHA-512")

	bare := dial(t, n.Node) // after version 0 of the handshake, the tokens have no header
	bare.want(0, &kmsg.SASLHandshakeRequest{Mechanism: "SCRAM-SHA-256"})
	session, token, err := byScram(sha256Keys, user, user).Authenticate(t.Context(), "")
	for done := false; !done && err == nil; done, token, err = session.Challenge(token) {
		bare.write(sized(token))
		token, err = bare.read(hangs)
		harness.Must(t, err)
	}
	harness.Must(t, err)

	n.Run(t, "MILLRACE_NEW_PASSWORD=new", "user", "passwd", user).Want(0)
	same(t, "the topics of an open connection", bare.topics(), "orders")
	run(t, n.Node, "user delete --yes "+user)
	bare.wantClosed()
	inShop.wantClosed()
}

func TestScram_revealsNoUser(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 2, harness.WithKafka, refuseAtOnce)
	n := cluster.Nodes[0]
	run(t, n, "user tags guest administrator kafka-alter")
	operator := login(t, n, "guest")
	for _, user := range []string{"app", "urn:app", "stray"} {
		operator.want(0, setKeys(user, sha256Keys, "right"))
	}
	permit(t, n, "/", "app", everything)
	permit(t, n, "/", "urn:app", everything)
	addUser(t, n, "plain")
	real := dial(t, n).challenge("app")
	same(t, "the challenge for a name that a colon splits", dial(t, n).challenge("urn:app"), real)
	same(t, "the code for a whole name", dial(t, n).logInBy(byScram(sha256Keys, "/:urn:app", "right")).ErrorCode, 0)
	decoys := map[string]string{}
	for _, user := range []string{"plain", "nobody"} {
		decoy := dial(t, n).challenge(user)
		decoys[user] = decoy
		same(t, "the form of "+decoy, len(decoy) == len(real) && strings.HasSuffix(decoy, ",i=4100"), true)
		same(t, "the challenge of another node", dial(t, cluster.Nodes[1]).challenge("shop:"+user), decoy)
	}
	same(t, "two names have the same decoy", decoys["plain"] == decoys["nobody"], false)

	for _, attempt := range [][2]string{{"plain", "plain"}, {"nobody", "right"}, {"app", "wrong"}, {"stray", "right"}, {"missing:app", "right"}} {
		c := dial(t, n)
		a := c.logInBy(byScram(sha256Keys, attempt[0], attempt[1]))
		same(t, "the refusal of "+attempt[0], fmt.Sprint(a.ErrorCode, " ", *a.ErrorMessage, string(a.SASLAuthBytes)),
			"58 wrong user or password, no permission in the virtual host, or no SCRAM keys, which millrace user passwd --scram makes")
		c.wantClosed()
	}
	awaitLog(t, n, "user=plain", "has no keys for SCRAM-SHA-256")

	n.Kill()
	n.Restart()
	same(t, "the challenge after a restart", dialOnceServing(t, n).challenge("nobody"), decoys["nobody"])
	same(t, "the code after a restart", dial(t, n).logInBy(byScram(sha256Keys, "app", "right")).ErrorCode, 0)
}

// The node has an anonymous user, whom an unfinished login must not become.
func TestScram_refusesUnfinishedLogins(t *testing.T) {
	n, first := start(t, refuseAtOnce, "--stream-handshake-timeout=5s")
	harness.Must(t, first.Close())
	addScramUser(t, n, "app")
	silent := dial(t, n)
	silent.challenge("app")
	for _, next := range []kmsg.Request{
		metadata(), &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"},
		&kmsg.SASLAuthenticateRequest{SASLAuthBytes: make([]byte, 9<<10)}, // above the limit for strangers
	} {
		c := dial(t, n)
		c.challenge("app")
		c.send(next)
		c.wantClosed()
	}
	c := dial(t, n)
	c.challenge("app")
	c.want(58, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("n,,n=app,r=again")})
	c = dial(t, n)
	c.want(0, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "SCRAM-SHA-512"})
	c.want(58, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("n,,n=app,r=" + strings.Repeat("x", 5<<10))})

	c = dial(t, n) // its password changes between the two messages
	c.want(0, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "SCRAM-SHA-256"})
	session, token, err := byScram(sha256Keys, "app", "app").Authenticate(t.Context(), "")
	harness.Must(t, err)
	_, token, err = session.Challenge(c.want(0, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: token}).(*kmsg.SASLAuthenticateResponse).SASLAuthBytes)
	harness.Must(t, err)
	harness.Must(t, n.Call("PUT", "/api/v1/users/app/password", admin.Secret{Password: "new"}, nil))
	c.want(58, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: token})

	silent.wantClosedWithin(hangs)
	awaitMetric(t, n, "connections_held_bytes", 0)
}

func TestScramCredentials(t *testing.T) {
	n, anonymous := start(t, refuseAtOnce) // its guest has both tags
	addUser(t, n, "root")
	permit(t, n, "/", "root", admin.Patterns{})
	refused := []*conn{anonymous, login(t, n, "root")}
	for _, tags := range []string{"kafka-alter", "administrator"} {
		run(t, n, "user tags root "+tags)
		for _, c := range refused {
			c.want(31, setKeys("guest", sha256Keys, "mine"))
			c.want(31, describeKeys())
		}
	}
	c := login(t, n, "guest")
	described := func(users ...string) (text string) {
		for _, r := range c.ask(describeKeys(users...)).(*kmsg.DescribeUserSCRAMCredentialsResponse).Results {
			text += fmt.Sprint(r.User, ":", r.ErrorCode)
			for _, info := range r.CredentialInfos {
				text += fmt.Sprint(":", info.Mechanism, "/", info.Iterations)
			}
			text += " "
		}
		return text
	}
	c.want(0, setKeys("app", sha512Keys, "a"))
	c.want(0, setKeys("app", sha256Keys, "a"))
	same(t, "all keys", described(), "app:0:1/4100:2/4100 ")
	same(t, "named users", described("guest", "nobody", "app", "app"), "guest:91 nobody:91 app:92 ")
	for _, u := range rig.GetJSON[[]admin.User](t, n, "/api/v1/users") {
		same(t, u.Name+" has rights", len(u.Tags)+len(u.VHosts) > 0, u.Name != "app")
	}

	type upsertion = kmsg.AlterUserSCRAMCredentialsRequestUpsertion
	for _, bad := range []struct {
		code   int16
		change func(*upsertion)
	}{
		{93, func(u *upsertion) { u.Iterations = 4095 }}, {93, func(u *upsertion) { u.Iterations = 16385 }},
		{93, func(u *upsertion) { u.Salt = nil }}, {93, func(u *upsertion) { u.SaltedPassword = nil }},
		{93, func(u *upsertion) { u.Name = "" }}, {93, func(u *upsertion) { u.Name = "\xff" }}, {93, func(u *upsertion) { u.Name = "a\n" }},
		{33, func(u *upsertion) { u.Mechanism = 3 }},
	} {
		q := setKeys("app", sha256Keys, "b")
		bad.change(&q.Upsertions[0])
		c.want(bad.code, q)
	}
	twice := setKeys("app", sha256Keys, "b")
	twice.Deletions = deleteKeys("app", sha512Keys).Deletions
	c.want(92, twice)
	c.want(91, deleteKeys("nobody", sha256Keys))
	c.want(0, deleteKeys("app", sha512Keys))
	c.want(91, deleteKeys("app", sha512Keys))
	same(t, "the audit log", changesBy(t, n, "guest"), "changed the password of user “app” SCRAM-SHA-256 keys; SCRAM-SHA-512 keys\n"+
		"created user “app” no tags; SCRAM-SHA-512 keys\ndeleted SCRAM keys of user “app” SCRAM-SHA-512")

	run(t, n, "user tags root")
	c.want(0, setKeys("guest", sha256Keys, "guest"))
	a := c.want(44, deleteKeys("guest", sha256Keys)).(*kmsg.AlterUserSCRAMCredentialsResponse)
	says(t, a.Results[0].ErrorMessage, "the last administrator")
}
