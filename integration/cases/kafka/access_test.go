//go:build cases

package kafka

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/internal/nettest"
)

const refuseAtOnce = "--stream-failed-login-delay=1ms"

// rights gives configure, write and read on a topic for the letters C, W and R, and on its partitions for c, w and r.
func rights(letters string) admin.Patterns {
	pattern := func(topic, partition string) string {
		alternatives := "^$"
		if strings.Contains(letters, topic) {
			alternatives += `|^\w+$`
		}
		if strings.Contains(letters, partition) {
			alternatives += `|-\d+$`
		}
		return alternatives
	}
	return admin.Patterns{Configure: pattern("C", "c"), Write: pattern("W", "w"), Read: pattern("R", "r"), Groups: ".*"}
}

// Each call meets all 64 sets of rights on one connection, so each change must also apply at once.
func TestPermissions_ofEachCall(t *testing.T) {
	n, owner := start(t)
	for key := range calls {
		owner.create(key.Name(), 1)
		owner.store(key.Name(), "a")
	}
	addUser(t, n, "app")
	run(t, n, "user tags app kafka-alter")
	permit(t, n, "/", "app", rights(""))
	c := login(t, n, "app")
	for key, x := range calls {
		if topic := key.Name(); len(x.needs) > 0 {
			c.want(cmp.Or(x.denied, 29), x.request("missing")) // a stranger does not learn what exists
			c.want(cmp.Or(x.denied, 29), x.request(topic))
			owner.wantLog(topic, 0, "0:a")
			owner.wantPosition("app", topic, -1)
		}
	}
	sets := []string{""}
	for _, letter := range "CWRcwr" {
		for _, set := range sets {
			sets = append(sets, set+string(letter))
		}
	}
	for _, set := range sets {
		permit(t, n, "/", "app", rights(set))
		isInSet := func(needed string) bool { return strings.Trim(needed, set) == "" }
		for key, x := range calls {
			want := cmp.Or(x.denied, 29)
			if len(x.needs) == 0 || slices.ContainsFunc(x.needs, isInSet) {
				want = x.done
			}
			same(t, key.Name()+" with the rights "+set, codeOf(c.ask(x.request(key.Name()))), want)
		}
		owner.ask(createTopic(kmsg.DeleteTopics.Name(), 1))
	}
}

func TestPermissions_limitListsAndAutoCreation(t *testing.T) {
	n, owner := start(t)
	for _, topic := range []string{"hidden", "read", "written"} {
		owner.create(topic, 1)
		owner.store(topic, "a")
		owner.want(0, commit("app", topic, 1))
	}
	addUser(t, n, "app")
	permit(t, n, "/", "app", admin.Patterns{Read: "^read", Write: "^written"})
	c := login(t, n, "app")
	same(t, "topics", c.topics(), "read written")
	same(t, "offsets", c.allPositions("app"), "read/0=1")
	for _, lacking := range "CRcw" {
		permit(t, n, "/", "app", rights(strings.ReplaceAll("CWRcwr", string(lacking), "")))
		c.want(3, autoCreate("new"))
	}
	owner.want(3, metadata("new"))
	permit(t, n, "/", "app", rights("CRcw"))
	c.want(0, autoCreate("new"))
}

func TestPermissions_endAWaitingFetch(t *testing.T) {
	n, owner := start(t)
	owner.create("orders", 1)
	owner.store("orders", "a")
	addUser(t, n, "app")
	q := fetch("orders", 0)
	q.MinBytes = 1000 // so it holds a record while it waits
	waiting := func() *conn {
		awaitMetric(t, n, "subscriptions", 0)
		permit(t, n, "/", "app", everything)
		c := login(t, n, "app")
		c.send(q)
		awaitMetric(t, n, "subscriptions", 1)
		return c
	}
	c := waiting()
	permit(t, n, "/", "app", rights("CWRcw"))
	p := fetched(c.receive(q))[0]
	same(t, "the code", p.ErrorCode, 29)
	same(t, "bytes of records", len(p.RecordBatches), 0)
	for _, path := range []string{"permissions/%2F/app", "users/app"} {
		c := waiting()
		idle := login(t, n, "app")
		harness.Must(t, n.Call("DELETE", "/api/v1/"+path, nil, nil))
		c.wantClosed()
		idle.wantClosed()
	}
}

// A tenant makes each call for a name that only another one has, and then for a name that both have.
func TestTenants_stayApartInEachCall(t *testing.T) {
	n, _ := start(t, refuseAtOnce)
	run(t, n, "vhost add shop")
	addUser(t, n, "app")
	run(t, n, "user tags app kafka-alter")
	permit(t, n, "shop", "app", everything)
	eachCall(t, n, func(t *testing.T, topic string, x call) {
		other := dial(t, n)
		other.create(topic, 2, "retention.ms=7000000")
		other.want(0, produce(topic, sequenced(7, 0, "x", "y", "z")))
		other.want(0, commit("app", topic, 3))

		c := login(t, n, "shop:app")
		same(t, "topics", c.topics(), "")
		same(t, "offsets", c.allPositions("app"), "")
		c.wantPosition("app", topic, -1)
		c.want(x.missing, x.request(topic))
		c.ask(createTopic(topic, 1))
		c.want(0, produce(topic, sequenced(7, 0, "a", "b")))
		c.want(0, commit("app", topic, 2))
		same(t, "retention", c.configs(describeConfigs(topic, "retention.ms")), "retention.ms=-1")
		wantEffect(c, topic, c.want(x.done, x.request(topic)))
		c.ask(deleteTopic(topic))

		other.wantLog(topic, 0, "0:x 1:y 2:z")
		other.wantPosition("app", topic, 3)
		same(t, "the other tenant's configs", other.declared(topic), "retention.ms=7000000")
	})
	for _, name := range []string{"app", "/:app", "missing:app"} {
		same(t, "the login of "+name, dial(t, n).authenticate("", name, "app"), 58)
	}
	c := login(t, n, "shop:app")
	c.send(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}) // a connection can't change its tenant
	c.wantClosed()
}

// A server has neither an anonymous user nor automatic creation by default.
func TestLogin_isNeededForEachCall(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 1, harness.WithKafka, refuseAtOnce).Nodes[0]
	owner := login(t, n, "guest")
	owner.create("orders", 1)
	owner.store("orders", "a")
	handshake := &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}
	eachCall(t, n, func(t *testing.T, _ string, x call) {
		for _, before := range []kmsg.Request{nil, &kmsg.ApiVersionsRequest{}, handshake} {
			c := dial(t, n)
			if before != nil {
				c.want(0, before)
			}
			c.send(x.request("orders"))
			c.wantClosed()
		}
	})
	awaitLog(t, n, "security.protocol")
	owner.wantLog("orders", 0, "0:a")
	owner.wantPosition("app", "orders", -1)
	owner.want(3, autoCreate("new"))

	c := franz(t, n.Kafka, kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism()))
	harness.Must(t, c.ProduceSync(bounded(t), &kgo.Record{Topic: "orders"}).FirstErr())
}

// A failed login never falls back to the anonymous user.
func TestLogin_refusals(t *testing.T) {
	n, c := start(t, refuseAtOnce)
	addUser(t, n, "app")
	permit(t, n, "/", "app", everything)
	a := c.want(33, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "GSSAPI"}).(*kmsg.SASLHandshakeResponse)
	same(t, "mechanisms", fmt.Sprint(a.SupportedMechanisms), "[PLAIN SCRAM-SHA-256 SCRAM-SHA-512]")
	c.wantClosed()
	awaitLog(t, n, "GSSAPI")
	for _, token := range [][]string{{"", "app", "wrong"}, {"", "app", ""}, {"", "nobody", "app"}, {"guest", "app", "app"}, {"", "", ""}} {
		c := dial(t, n)
		same(t, fmt.Sprintf("the code for %q", token), c.authenticate(token[0], token[1], token[2]), 58)
		c.send(metadata())
		c.wantClosed()

		c = dial(t, n)
		c.want(0, &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})
		c.write(sized([]byte(strings.Join(token, "\x00"))))
		c.wantClosed()
	}
	for _, name := range []string{"app", "/:app"} {
		same(t, "the code with the user as authorization id", dial(t, n).authenticate(name, name, "app"), 0)
	}
}

func TestLogin_withoutSASL(t *testing.T) {
	t.Parallel()
	port, err := nettest.TakePort()
	harness.Must(t, err)
	secure := &harness.Node{Kafka: fmt.Sprint("localhost:", port)}
	n := harness.StartSecure(t, harness.WithKafka, "--kafka-tls-addr", secure.Kafka, "--kafka-anonymous-user=visitor", "--stream-handshake-timeout=2s")
	for _, user := range []string{"app", "visitor"} {
		addUser(t, n.Node, user)
		permit(t, n.Node, "/", user, admin.Patterns{Configure: user, Write: user, Read: user})
		harness.Must(t, n.Call("POST", "/api/v1/streams", admin.CreateStream{VHost: "/", Name: user}, nil))
	}
	certified := func(user string) *conn {
		return over(t, tls.Client(dial(t, secure), n.Client(t, user)))
	}
	early := map[string]*conn{"visitor": dial(t, n.Node), "app": certified("app")}
	for _, c := range early {
		c.announced()
	}
	silent := dial(t, n.Node)

	// A first request may be far above the limit for strangers.
	dial(t, n.Node).store("visitor", filler(1, 900_000)...)
	certified("app").store("app", filler(1, 900_000)...)
	same(t, "topics without a certificate", certified("").topics(), "visitor")
	unknown := certified("nobody")
	unknown.send(metadata())
	unknown.wantClosed()
	c := franz(t, secure.Kafka, kgo.DialTLSConfig(n.Client(t, "app")))
	harness.Must(t, c.ProduceSync(bounded(t), &kgo.Record{Topic: "app"}).FirstErr())

	silent.wantClosed() // so the handshake timeout of the earlier connections is over too
	for user, c := range early {
		same(t, "topics after idling", c.topics(), user)
	}
}
