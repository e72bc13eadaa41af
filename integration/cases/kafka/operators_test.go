//go:build cases

package kafka

import (
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/nettest"
)

const nodeConnections = 12

func TestOperators(t *testing.T) {
	n, owner := start(t, fmt.Sprint("--stream-connections=", nodeConnections))
	owner.create("orders", 1, unpacked)
	t.Run("metrics", func(t *testing.T) { countsTraffic(t, n) })
	t.Run("refused permissions", func(t *testing.T) { logsRefusedPermissions(t, n) })
	t.Run("quotas", func(t *testing.T) { obeysQuotas(t, n) })
	t.Run("a full node", func(t *testing.T) {
		awaitMetric(t, n, "connections", 1)
		for range nodeConnections - 2 {
			dial(t, n).topics()
		}
		login(t, n, "shop:bob") // the last place is for another user
		dial(t, n).wantClosed()
		awaitMetric(t, n, "refused_connections_total", 1)
	})
}

func countsTraffic(t *testing.T, n *harness.Node) {
	defer rig.Dial(t, n).Abort()
	c := dial(t, n)
	c.store("orders", filler(3, 1000)...)
	c.want(0, fetch("orders", 1))
	for name, want := range map[string]int{
		"connections": 3, "kafka_connections": 2, "amqp_connections": 0, "publishers": 1, "subscriptions": 1,
		"published_messages_total": 3, "confirmed_messages_total": 3, "confirm_seconds_count": 3, "delivered_messages_total": 2,
	} {
		awaitMetric(t, n, name, want)
	}
	same(t, "published kB", metric(t, n, "published_bytes_total")/1000, 3)
	rig.Eventually(t, "2 kB are delivered", func() bool { return metric(t, n, "delivered_bytes_total")/1000 == 2 })
	n.Run(t, "status", "-o", "json").Want(0, `"kafka_connections"`, `"kafka_advertised"`)
	n.Run(t, "node", "info").Want(0, "Kafka      "+n.Kafka)
	n.Run(t, "cluster", "members").Want(0, "KAFKA", n.Kafka)
}

// An answer has only a code, so the log names the permission. A client that keeps trying hides no other one.
func logsRefusedPermissions(t *testing.T, n *harness.Node) {
	for i, x := range []struct {
		rights  string
		request kmsg.Request
		lacks   string
	}{
		{"", metadata("orders"), `read or write permission for \"orders\"`},
		{"w", produce("orders", batch("a")), `write permission for \"orders\"`},
		{"W", produce("orders", batch("a")), `write permission for \"orders-0\"`},
		{"R", fetch("orders", 0), `read permission for \"orders-0\"`},
		{"CRc", createTopic("new", 1), `configure and read permission for \"new\"`},
		{"Ccw", deleteTopic("orders"), `configure and read permission for \"orders\"`},
	} {
		user := fmt.Sprint("user", i)
		addUser(t, n, user)
		permit(t, n, "/", user, rights(x.rights))
		c := login(t, n, user)
		for range 20 {
			c.want(29, x.request)
		}
		awaitLog(t, n, "user="+user, x.lacks)
	}
	if lines := strings.Count(n.Log(), "permission for"); lines > 30 {
		t.Errorf("120 refusals have %d lines", lines)
	}
}

// A quota is temporary, so its refusal must not look like a wrong password, at which clients give up.
func obeysQuotas(t *testing.T, n *harness.Node) {
	run(t, n, "vhost add shop")
	for _, user := range []string{"ada", "bob", "eve"} {
		addUser(t, n, user)
		permit(t, n, "shop", user, everything)
	}
	wantRefused := func(user, limit string) {
		t.Helper()
		c := dial(t, n)
		c.want(0, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
		c.send(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00shop:" + user + "\x00" + user)})
		c.wantClosed()
		awaitLog(t, n, limit, "max-connections")
	}
	run(t, n, "user limit set ada --max-connections 1")
	run(t, n, "vhost limit set shop --max-connections 2 --max-queues 2")
	ada := login(t, n, "shop:ada")
	wantRefused("ada", `user \"ada\"`)
	bob := login(t, n, "shop:bob")
	wantRefused("eve", `virtual host \"shop\"`)

	bob.create("two", 2)
	bob.want(44, createTopic("third", 1))
	awaitLog(t, n, "user=bob", "max-queues")
	bob.want(3, autoCreate("third"))

	run(t, n, "connection close "+ada.LocalAddr().String())
	ada.wantClosed()
	awaitMetric(t, n, "kafka_connections", 2)
	login(t, n, "shop:ada")
}

// A Fetch names no group. That of a member is no unknown reader, but that of a consumer with assigned partitions is.
func TestOperators_fetchesOfMembers(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	c.store("orders", "a", "b")
	m := c.member("app", "range", "orders")
	m.wantJoin("orders/0")
	m.want(0, fetch("orders", 0))
	notesReader := func() bool {
		o := n.Run(t, "tracking", "set", "orders-0", "other", "0", "--yes")
		o.Want(0)
		return strings.Contains(o.Text(), "without a name")
	}
	same(t, "a member counts as a reader without a name", notesReader(), false)

	list := n.Run(t, "consumer", "list").Want(0)
	for _, row := range []string{`(?m)^- +orders-0 .* 2 +- +- +\S+ +- +- +-$`, `(?m)^app +orders-0 .* - +- +- +- +single_active`} {
		if !regexp.MustCompile(row).MatchString(list) {
			t.Errorf("Kafka has no credit, and a member no counter, so a row must match %s:\n%s", row, list)
		}
	}
	n.Run(t, "consumer", "list", "-o", "csv").Want(0, ",2,0,,", ",0,0,single_active,")

	dial(t, n).want(0, fetch("orders", 0))
	same(t, "a reader outside the group is noted", notesReader(), true)
}

func TestOperators_checkAdvertised(t *testing.T) {
	t.Parallel()
	other := harness.Start(t, harness.WithKafka)
	secure := fmt.Sprint("localhost:", nettest.FreePort(t))
	n := harness.StartSecure(t, harness.WithKafka, refuseAtOnce, "--kafka-tls-addr", secure)
	plain := []string{"check", "advertised"}
	overTLS := []string{"check", "advertised", "--addr=https://" + n.HTTPTLS, "--ca", n.File("ca.crt")}
	n.Run(t, plain...).Want(0, "reached the Kafka address of 1 node")
	n.Run(t, overTLS...).Want(0, "reached the Kafka address of 1 node")

	// The certificate covers 127.0.0.1, but no other address of the loopback network.
	_, port, _ := net.SplitHostPort(secure)
	ofOther := strings.Replace(other.Kafka, "localhost", "127.0.0.1", 1)
	n.Stop()
	n.AddArgs("--kafka-advertised", ofOther, "--kafka-tls-advertised", "127.0.0.2:"+port)
	n.Restart()
	n.Run(t, plain...).Want(2, "tells Kafka's clients to connect to "+ofOther, "calls itself "+other.Kafka, "see kafka.advertised")
	n.Run(t, overTLS...).Want(2, "127.0.0.2:"+port, "see kafka.tls.advertised")
	n.Run(t, "status").Want(0, "does not cover the host that it advertises to TLS clients: 127.0.0.2", "kafka.tls.advertised")
}

// A Fetch names no group, so a member's offset and lag are those of its commits.
func TestOperators_consumerListShowsAGroupsLag(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	c.store("orders", "a", "b", "c", "d", "e")
	m := c.member("app", "range", "orders")
	m.wantJoin("orders/0")
	m.want(0, m.commit("orders", 0, 2))
	list := n.Run(t, "consumer", "list", "--group", "app", "--lag-over", "2").Want(0)
	if !regexp.MustCompile(`(?m)^app +orders-0 .* 1 +3 +- +- +single_active`).MatchString(list) {
		t.Errorf("want the offset 1 and the lag 3:\n%s", list)
	}
	n.Run(t, "consumer", "list", "--group", "app", "-o", "json").Want(0, `"lag_messages": 3`)
}

// The group has no partition while it is refused, but its offsets show which streams it reads.
func TestOperators_checkLagFindsARefusedGroup(t *testing.T) {
	n, owner := start(t)
	for _, topic := range []string{"orders", "other"} {
		owner.create(topic, 1)
		owner.store(topic, "a", "b", "c")
	}
	addUser(t, n, "app")
	permit(t, n, "/", "app", admin.Patterns{Read: mayLead.Read})
	refused := login(t, n, "app").custom("mine")
	owner.want(0, commit(refused.group, "orders", 2))
	owner.want(0, commit("unrelated", "other", 2))
	refused.want(30, refused.joinRequest())
	n.Run(t, "check", "lag", "--stream", "orders").Want(1, "kept out of their groups")
	n.Run(t, "check", "lag", "--stream", "other").Want(0)
}
