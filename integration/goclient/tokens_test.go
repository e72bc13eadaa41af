package goclient

import (
	"errors"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/broker/admission/tokens/tokentest"
	"github.com/millrace/millrace/integration/harness"
)

// tokenNode is a node that trusts an issuer on loopback, and has the streams a and b.
type tokenNode struct {
	*harness.Node
	issuer *tokentest.Issuer
}

func (n tokenNode) dial(t *testing.T, token string) (*amqp.Connection, error) {
	conn, err := amqp.DialConfig("amqp://"+n.AMQP, amqp.Config{SASL: []amqp.Authentication{&amqp.PlainAuth{Username: "guest", Password: token}}})
	if err == nil {
		t.Cleanup(func() { _ = conn.Close() }) // the node may have closed it
	}
	return conn, err
}

// sendOne publishes on a new channel, and returns the code with which the node closes that, or 0.
func sendOne(t *testing.T, conn *amqp.Connection, exchange, key string, message amqp.Publishing) int {
	t.Helper()
	channel := must(conn.Channel())
	closed := channel.NotifyClose(make(chan *amqp.Error, 1))
	must(0, channel.Confirm(false))
	if must(channel.PublishWithDeferredConfirm(exchange, key, false, false, message)).Wait() {
		return 0
	}
	return await(t, closed, "the channel's end").Code
}

func follow(conn *amqp.Connection, name string) (<-chan amqp.Delivery, error) {
	channel := must(conn.Channel())
	must(0, channel.Qos(100, 0, false))
	return channel.Consume(name, "", false, false, false, false, nil)
}

func amqpCodeOf(err error) int {
	if refusal, ok := errors.AsType[*amqp.Error](err); ok {
		return refusal.Code
	}
	return 0
}

// RabbitMQ's Go clients log in with tokens. Only the one for AMQP 0-9-1 can renew them.
func TestTokens(t *testing.T) {
	issuer := tokentest.Serve(t)
	n := tokenNode{harness.Start(t, "--amqp-addr", "127.0.0.1:0", "--oauth-issuer", issuer.URL, "--oauth-resource-server-id", tokentest.Audience), issuer}
	env := environment(t, n.Node)
	declare(t, env, "a")
	declare(t, env, "b")
	for name, test := range map[string]func(*testing.T){
		"stream client": n.streamClient, "scopes": n.scopes, "refusals": n.refusals, "renewal and expiry": n.renewalAndExpiry,
		"fewer scopes": n.fewerScopes, "management": n.management,
	} {
		t.Run(name, test)
	}
	if strings.Contains(n.Log(), "eyJ") {
		t.Errorf("the log has a token:\n%s", n.Log())
	}
}

func (n tokenNode) streamClient(t *testing.T) {
	host, port, _ := net.SplitHostPort(n.Stream)
	env := must(stream.NewEnvironment(stream.NewEnvironmentOptions().
		SetHost(host).SetPort(must(strconv.Atoi(port))).SetUser("any").SetPassword(n.issuer.Token("ann", "write:%2F/a"))))
	defer env.Close()
	p := publish(t, env, "a", stream.NewProducerOptions())
	p.frame(0, 1)
	p.await(1)
	if err := env.DeleteStream("a"); !errors.Is(err, stream.CodeAccessRefused) {
		t.Errorf("a deletion without the scope: %v", err)
	}
}

func (n tokenNode) scopes(t *testing.T) {
	// The claim makes connection.start-ok larger than usual.
	conn := must(n.dial(t, n.issuer.Token("guest", "write:*/amq.default write:*/amq.topic/eu.* read:*/amq.topic/eu.* write:*/b read:*/a",
		tokentest.Claims{"groups": strings.Repeat("g", 20_000)})))
	consuming := func(name string) int {
		_, err := follow(conn, name)
		return amqpCodeOf(err)
	}
	binding := func(key string) int {
		return amqpCodeOf(must(conn.Channel()).QueueBind("b", key, "amq.topic", false, nil))
	}
	var plain amqp.Publishing
	for name, codes := range map[string][2]int{
		"consuming":     {consuming("a"), consuming("b")},
		"an exchange":   {sendOne(t, conn, "", "a", plain), sendOne(t, conn, "amq.fanout", "a", plain)},
		"a routing key": {sendOne(t, conn, "amq.topic", "eu.de", plain), sendOne(t, conn, "amq.topic", "us.ny", plain)},
		"a binding key": {binding("eu.fr"), binding("#")},
	} {
		if codes != [2]int{0, amqp.AccessRefused} {
			t.Errorf("%s with and without the scope: %v", name, codes)
		}
	}
	if own, other := sendOne(t, conn, "", "a", amqp.Publishing{UserId: "oauth:guest"}), sendOne(t, conn, "", "a", amqp.Publishing{UserId: "bob"}); own != 0 || other != amqp.PreconditionFailed {
		t.Errorf("user_id gives %d for the own name, and %d for another", own, other)
	}
}

func (n tokenNode) management(t *testing.T) {
	call := func(method, path, body string) string {
		login := harness.Header("Authorization", "Bearer "+n.issuer.Token("ann", "write:*/* tag:monitoring"))
		answer := n.Request(method, n.Management+"/api/"+path, body, login)
		harness.Must(t, answer.Err)
		return answer.Body
	}
	for user, routed := range map[string]bool{"ann": true, "oauth:ann": true, "bob": false} {
		message := `{"routing_key": "a", "payload": "", "payload_encoding": "string", "properties": {"user_id": "` + user + `"}}`
		if answer := call("POST", "exchanges/%2F/amq.default/publish", message); strings.Contains(answer, `"routed":true`) != routed {
			t.Errorf("user_id %s: %s", user, answer)
		}
	}
	_, port, _ := net.SplitHostPort(n.AMQP)
	if answer := call("GET", "overview", ""); !strings.Contains(answer, `"port":`+port+`,"protocol":"amqp"`) || strings.Contains(answer, "amqp/ssl") {
		t.Errorf("the overview has other listeners: %s", answer)
	}
}

func (n tokenNode) refusals(t *testing.T) {
	const all = "read:*/*"
	ended := make(chan error)
	tokens := []string{
		tokentest.Unsigned(n.issuer.Token("ann", all)), n.issuer.Token("ann", all, tokentest.Claims{"aud": "other"}),
		n.issuer.Token("ann", all, tokentest.Claims{"iss": "https://other.invalid"}), n.issuer.Token("ann", "read:shop/*"),
	}
	for _, token := range tokens { // at once, because each refusal is delayed
		go func() {
			_, err := n.dial(t, token)
			ended <- err
		}()
		go func(conn *amqp.Connection) { ended <- conn.UpdateSecret(token, "") }(must(n.dial(t, n.issuer.Token("ann", all))))
	}
	for first, second := range map[string]string{n.issuer.Token("ann", all): n.issuer.Token("bob", all), "guest": n.issuer.Token("guest", all), n.issuer.Token("guest", all): "guest"} {
		go func(conn *amqp.Connection) { ended <- conn.UpdateSecret(second, "") }(must(n.dial(t, first)))
	}
	for range 2*len(tokens) + 3 {
		if err := await(t, ended, "a refusal"); amqpCodeOf(err) != amqp.AccessRefused && amqpCodeOf(err) != amqp.NotAllowed {
			t.Errorf("got %v, want a refusal", err)
		}
	}
}

func (n tokenNode) renewalAndExpiry(t *testing.T) {
	const scopes = "write:*/* read:*/*"
	end := time.Now().Add(5 * time.Second)
	short := n.issuer.Token("ann", scopes, tokentest.Until(end))
	renewing, idle := must(n.dial(t, short)), must(n.dial(t, short))
	closed := idle.NotifyClose(make(chan *amqp.Error, 1))
	must(0, renewing.UpdateSecret(n.issuer.Token("ann", scopes), "it expires"))
	deliveries := must(follow(renewing, "a"))
	if err := await(t, closed, "the expiry"); err == nil || !err.Server || !strings.Contains(err.Reason, "expired") || time.Now().Unix() < end.Unix() {
		t.Errorf("the connection ends with %v, %v before the token", err, time.Until(end))
	}
	n.issuer.Rotate()
	must(0, renewing.UpdateSecret(n.issuer.Token("ann", scopes), "a new key"))
	sendOne(t, renewing, "", "a", amqp.Publishing{Body: []byte("later")})
	if d := await(t, deliveries, "a message"); string(d.Body) != "later" {
		t.Errorf("the renewed connection gets %+v", d)
	}
}

func (n tokenNode) fewerScopes(t *testing.T) {
	conn := must(n.dial(t, n.issuer.Token("ann", "write:*/* read:*/*")))
	deliveries, channel := must(follow(conn, "b")), must(conn.Channel())
	must(0, channel.Confirm(false))
	confirmed := func() bool {
		return must(channel.PublishWithDeferredConfirm("", "a", false, false, amqp.Publishing{})).Wait()
	}
	before := confirmed()
	must(0, conn.UpdateSecret(n.issuer.Token("ann", "read:*/a"), ""))
	if after := confirmed(); !before || after {
		t.Errorf("confirmed with the scope: %t, and without: %t", before, after)
	}
	if d := await(t, deliveries, "the consumer's end"); d.Acknowledger != nil {
		t.Errorf("the consumer gets %+v", d)
	}
	must(follow(conn, "a"))
}
