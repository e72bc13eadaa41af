//go:build cases

package kafka

import (
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/broker/admission/tokens/tokentest"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/nettest"
)

const (
	// balancer is the address from which the tests act as a load balancer. Only Linux has it by default.
	balancer = "127.0.0.2"
	// perAddress is how many connections one client address may have, and open in a burst.
	perAddress = 4
)

// secured is a node with every guard of the Kafka port. Its user "app" may do everything.
type secured struct {
	*harness.SecureNode
	kafkaTLS string
	issuer   *tokentest.Issuer
}

func TestSecure(t *testing.T) {
	t.Parallel()
	n := &secured{kafkaTLS: fmt.Sprint("localhost:", nettest.FreePort(t)), issuer: tokentest.Serve(t)}
	n.SecureNode = harness.StartSecure(t, harness.WithKafka, refuseAtOnce, "--kafka-tls-addr", n.kafkaTLS, "--tls-verify=required",
		"--oauth-issuer", n.issuer.URL, "--oauth-resource-server-id", tokentest.Audience, "--stream-proxies", balancer, "--log-level=info",
		fmt.Sprint("--stream-connections-per-address=", perAddress), "--stream-new-connections-per-address=1", "--stream-failed-logins-per-minute=2")
	addUser(t, n.Node, "app")
	permit(t, n.Node, "/", "app", everything)
	dial(t, n.Node).create("orders", 1)
	t.Run("certificates", n.checksCertificates)
	t.Run("a new certificate", n.reloadsItsCertificate)
	t.Run("tokens", n.takesTokens)
	t.Run("the real address", n.usesTheRealAddress)
	t.Run("limits of an address", n.limitsEachAddress)
}

func (n *secured) dialTLS(t *testing.T, settings *tls.Config) *conn {
	return over(t, tls.Client(dial(t, &harness.Node{Kafka: n.kafkaTLS}), settings))
}

// proxied connects to one of the node's ports on behalf of a client at another address.
func proxied(t *testing.T, port, client string) *conn {
	t.Helper()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(balancer)}, Timeout: hangs}
	socket, err := dialer.Dial("tcp4", port)
	harness.Must(t, err)
	t.Cleanup(func() { _ = socket.Close() }) // the test may have closed it
	c := over(t, socket)
	c.write(fmt.Appendf(nil, "PROXY TCP4 %s 192.0.2.1 4000 9092\r\n", client))
	return c
}

func (n *secured) checksCertificates(t *testing.T) {
	unencrypted := proxied(t, n.kafkaTLS, "192.0.2.10")
	unencrypted.send(metadata())
	awaitLog(t, n.Node, "192.0.2.10", "a Kafka client without TLS", "kafka.addr")

	c := n.dialTLS(t, n.Client(t, ""))
	c.send(metadata())
	c.wantClosed()
	same(t, "topics with a certificate", n.dialTLS(t, n.Client(t, "app")).topics(), "orders")

	// A password names the user, even beside a certificate.
	producer := franz(t, n.kafkaTLS, kgo.DialTLSConfig(n.Client(t, "nobody")), kgo.SASL(plain.Auth{User: "app", Pass: "app"}.AsMechanism()))
	harness.Must(t, producer.ProduceSync(bounded(t), &kgo.Record{Topic: "orders"}).FirstErr())
}

func (n *secured) reloadsItsCertificate(t *testing.T) {
	earlier := n.dialTLS(t, n.Client(t, "app"))
	earlier.topics()
	renewed := n.Renew(t)
	rig.Eventually(t, "the port shows the new certificate", func() bool {
		c, err := tls.Dial("tcp", n.kafkaTLS, n.Client(t, "app"))
		harness.Must(t, err)
		defer c.Close()
		return c.ConnectionState().PeerCertificates[0].Equal(renewed)
	})
	same(t, "topics on the earlier connection", earlier.topics(), "orders")
}

func (n *secured) takesTokens(t *testing.T) {
	const scopes = "read:%2F/orders*"
	expired := n.issuer.Token("reader", scopes, tokentest.Until(time.Now().Add(-time.Hour)))
	same(t, "the code for an expired token", dial(t, n.Node).authenticate("", "reader", expired), 58)
	awaitMetric(t, n.Node, `failed_logins_total{port="kafka",reason="token"}`, 1)

	c := dial(t, n.Node)
	same(t, "the code for a token", c.authenticate("", "reader", n.issuer.Token("reader", scopes)), 0)
	c.want(0, listOffsets("orders", latest))
	c.want(29, produce("orders", batch("a")))

	end := time.Now().Add(3 * time.Second).Truncate(time.Second)
	brief := dial(t, n.Node)
	same(t, "the code for a brief token", brief.authenticate("", "reader", n.issuer.Token("reader", scopes, tokentest.Until(end))), 0)
	brief.send(fetch("orders", c.offset("orders", latest)))
	brief.wantClosedWithin(hangs)
	same(t, "the connection lasts until the token expires", time.Now().Before(end), false)
	awaitLog(t, n.Node, "its token has expired", "oauth:reader")
	same(t, "the log shows a token", strings.Contains(n.Log(), "eyJ"), false)
}

func (n *secured) usesTheRealAddress(t *testing.T) {
	for client, open := range map[string]func(client string) *conn{
		"192.0.2.20": func(client string) *conn { return proxied(t, n.Kafka, client) },
		"192.0.2.21": func(client string) *conn {
			return over(t, tls.Client(proxied(t, n.kafkaTLS, client), n.Client(t, "guest")))
		},
	} {
		same(t, "the code for a local user", open(client).authenticate("", "guest", "guest"), 58)
		withoutSASL := open(client)
		withoutSASL.send(metadata())
		withoutSASL.wantClosed()

		c := open(client)
		same(t, "the code for another user", c.authenticate("", "app", "app"), 0)
		topic := "of-" + client
		c.want(0, autoCreate(topic))
		c.want(0, deleteTopic(topic))
		c.create(topic, 1)
		c.member(topic, "range", topic).wantJoin(topic + "/0")
		same(t, "the member's host", c.described(topic).Members[0].ClientHost, "/"+client)
		n.Run(t, "connection", "list").Want(0, client+":4000")

		var changes []string
		for _, e := range rig.GetJSON[admin.EventList](t, n.Node, admin.EventsPath).Events {
			if e.Name == topic {
				same(t, "the actor", fmt.Sprint(e.User, " ", e.Address, " ", e.Port), "app "+client+":4000 kafka")
				changes = append(changes, e.Action)
			}
		}
		same(t, "the audit log", strings.Join(changes, ", "), "created super stream, deleted super stream, created super stream")
	}
	awaitMetric(t, n.Node, `failed_logins_total{port="kafka",reason="loopback_only"}`, 4)

	// Only a listed balancer may name a client.
	c := dial(t, n.Node)
	c.write([]byte("PROXY TCP4 192.0.2.22 192.0.2.1 4000 9092\r\n"))
	c.wantClosed()
}

// Each of these clients also has a line in the log, although they all fail within a moment.
func (n *secured) limitsEachAddress(t *testing.T) {
	greeting := &kmsg.ApiVersionsRequest{}
	for range perAddress {
		proxied(t, n.Kafka, "192.0.2.30").want(0, greeting)
	}
	c := proxied(t, n.Kafka, "192.0.2.30")
	c.send(greeting)
	c.wantClosed()
	awaitMetric(t, n.Node, "refused_connections_total", 1)
	awaitLog(t, n.Node, "192.0.2.30", "stream.connections_per_address")

	rig.Eventually(t, "an address that reconnects too often is refused", func() bool {
		c := proxied(t, n.Kafka, "192.0.2.31")
		defer c.Close()
		c.send(greeting)
		_, err := c.read(hangs)
		return err != nil
	})
	awaitLog(t, n.Node, "192.0.2.31", "stream.new_connections_per_address")

	for _, password := range []string{"first", "second", "app"} {
		same(t, "the code for the password "+password, proxied(t, n.Kafka, "192.0.2.32").authenticate("", "app", password), 58)
	}
	awaitMetric(t, n.Node, `failed_logins_total{port="kafka",reason="limited"}`, 1)
	same(t, "the code at another address", proxied(t, n.Kafka, "192.0.2.33").authenticate("", "app", "app"), 0)

	// Java ends at a refusal, but tries again after a closed connection.
	addScramUser(t, n.Node, "rotated")
	for range 2 {
		same(t, "the code for an outdated password", proxied(t, n.Kafka, "192.0.2.34").logInBy(byScram(sha256Keys, "rotated", "old")).ErrorCode, 58)
	}
	c = proxied(t, n.Kafka, "192.0.2.34")
	c.want(0, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "SCRAM-SHA-256"})
	session, first, err := byScram(sha256Keys, "rotated", "rotated").Authenticate(t.Context(), "")
	harness.Must(t, err)
	challenge := c.want(0, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: first}).(*kmsg.SASLAuthenticateResponse)
	_, proof, err := session.Challenge(challenge.SASLAuthBytes)
	harness.Must(t, err)
	c.send(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: proof})
	c.wantClosed()
}
