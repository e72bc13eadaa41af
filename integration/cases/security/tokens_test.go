//go:build cases

package security

import (
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/broker/admission/tokens/tokentest"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

func trusting(issuer *tokentest.Issuer) []string {
	return []string{"--oauth-issuer", issuer.URL, "--oauth-resource-server-id", tokentest.Audience, "--log-level", "debug"}
}

// anyToken matches the start of every token.
var anyToken = regexp.MustCompile(`eyJ[\w-]+\.eyJ`)

// A caller makes HTTP requests with one login, and checks the answers.
type caller struct {
	t       *testing.T
	node    *harness.Node
	header  http.Header
	cookies http.CookieJar
}

func bearer(t *testing.T, n *harness.Node, token string) *caller {
	return &caller{t: t, node: n, header: http.Header{"Authorization": {"Bearer " + token}}}
}

func basic(t *testing.T, n *harness.Node, user, password string) *caller {
	r := &http.Request{Header: http.Header{}}
	r.SetBasicAuth(user, password)
	return &caller{t: t, node: n, header: r.Header}
}

func (c *caller) want(method, url, body string, status int, part string) string {
	c.t.Helper()
	answer := c.node.Request(method, url, body, func(r *http.Request, sender *http.Client) {
		r.Header = c.header
		sender.Jar = c.cookies
	})
	if anyToken.MatchString(answer.Body) {
		c.t.Errorf("the answer shows a token: %v", answer)
	}
	return answer.Want(c.t, status, part)
}

func dialWith(t *testing.T, n *harness.Node, user, secret string) (*client.Conn, error) {
	conn, err := client.Dial(t.Context(), client.Config{Addr: n.Stream, User: user, Password: secret})
	if err == nil {
		t.Cleanup(conn.Abort)
	}
	return conn, err
}

func wantInLog(t *testing.T, n *harness.Node, parts ...string) {
	t.Helper()
	for _, part := range parts {
		rig.Eventually(t, "the log has "+part, func() bool { return strings.Contains(n.Log(), part) })
	}
	if anyToken.MatchString(n.Log()) {
		t.Errorf("the log has a token:\n%s", n.Log())
	}
}

// Tokens work on both HTTP APIs and in the console, also where another node has the answer. They
// give nothing of a local user with the same name.
func TestTokens_overHTTP(t *testing.T) {
	t.Parallel()
	issuer := tokentest.Serve(t)
	c := harness.StartCluster(t, 3, trusting(issuer)...)
	root := bearer(t, c.Nodes[0], issuer.Token("root", "tag:administrator"))
	root.want("POST", c.Nodes[0].HTTP+"/api/v1/streams", `{"name": "orders"}`, 201, "")
	wantInLog(t, c.Nodes[0], "oauth:root")
	leader := c.Leader("orders")
	n := c.Others(leader)[0]
	root.want("POST", n.HTTP+"/api/v1/vhosts", `{"name": "shop"}`, 201, "")

	token := issuer.Token("guest", "tag:management write:%2F/* read:%2F/orders configure:%2F/new-*")
	for _, tenant := range []*caller{bearer(t, n, token), basic(t, n, "", token), basic(t, n, "guest", token)} {
		tenant.want("GET", n.Management+"/api/whoami", "", 200, `{"name":"oauth:guest","tags":["management"]}`)
		tenant.want("GET", n.HTTP+"/api/v1/streams/%2F/orders/tracking", "", 200, "")
		tenant.want("GET", n.HTTP+"/api/v1/streams?vhost=shop", "", 404, "")
		tenant.want("GET", n.HTTP+"/api/v1/users", "", 403, "administrator")
	}
	tenant, queue := bearer(t, n, token), `{"durable": true, "arguments": {"x-queue-type": "stream"}}`
	tenant.want("PUT", n.Management+"/api/queues/%2F/new-1", queue, 201, "")
	tenant.want("PUT", n.Management+"/api/queues/%2F/other", queue, 403, "no configure permission")
	tenant.want("POST", n.Management+"/api/exchanges/%2F/amq.default/publish",
		`{"routing_key": "orders", "payload": "m", "payload_encoding": "string", "properties": {}}`, 200, `"routed":true`)
	european := bearer(t, n, issuer.Token("guest", "tag:management write:%2F/*/eu.* read:%2F/*/eu.*"))
	for key, status := range map[string][2]int{"eu.paid": {201, 200}, "us.paid": {403, 403}} {
		body := `{"routing_key": "` + key + `", "payload": "m", "payload_encoding": "string"}`
		european.want("POST", n.Management+"/api/bindings/%2F/e/amq.topic/q/new-1", body, status[0], "")
		european.want("POST", n.Management+"/api/exchanges/%2F/amq.topic/publish", body, status[1], "")
	}
	bearer(t, n, issuer.Token("guest", "read:*/*")).want("GET", n.HTTP+"/api/v1/streams", "", 403, "tag")

	for _, secret := range []string{"guest", token} {
		conn, err := dialWith(t, leader, "guest", secret)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Metadata(t.Context(), "orders"); err != nil { // the node lists it now
			t.Fatal(err)
		}
	}
	root.want("GET", n.HTTP+"/api/v1/connections", "", 200, `"user":"guest"`)
	if own := tenant.want("GET", n.HTTP+"/api/v1/connections", "", 200, `"user":"oauth:guest"`); strings.Contains(own, `"user":"guest"`) {
		t.Errorf("the token's user sees the local user's connection: %s", own)
	}

	browser := basic(t, n, "any", token)
	browser.cookies, _ = cookiejar.New(nil)
	session := regexp.MustCompile(`"token":"(\w+)"`).FindStringSubmatch(browser.want("POST", n.HTTP+"/console/session", "", 200, `"administrator":false`))
	browser.header = http.Header{admin.SessionHeader: session[1:]}
	browser.want("GET", n.HTTP+"/api/v1/streams", "", 200, "orders")
	browser.want("GET", n.HTTP+"/api/v1/users", "", 403, "")

	const all = "tag:administrator"
	for reason, token := range map[string]string{
		"oauth.algorithms":         tokentest.Unsigned(issuer.Token("root", all)),
		"oauth.resource_server_id": issuer.Token("root", all, tokentest.Claims{"aud": "other"}),
		"oauth.issuer":             issuer.Token("root", all, tokentest.Claims{"iss": "https://other.invalid"}),
	} {
		if text := bearer(t, n, token).want("GET", n.HTTP+"/api/v1/users", "", 401, "bad_token"); strings.Contains(text, reason) {
			t.Errorf("a stranger learns about the settings: %s", text)
		}
		basic(t, n, "guest", token).want("GET", n.Management+"/api/users", "", 401, "")
	}
	bearer(t, n, issuer.Token("root", all, tokentest.Until(time.Now()))).want("GET", n.HTTP+"/api/v1/users", "", 401, "token_expired")
	basic(t, n, token, "").want("GET", n.HTTP+"/api/v1/users", "", 401, "bad_credentials")
	if refused, err := n.Metric("/metrics", `millrace_failed_logins_total{port="http",reason="token"}`); refused != 7 {
		t.Errorf("%v tokens are counted as refused (%v)", refused, err)
	}
	wantInLog(t, n, `algorithm \"none\"`, `audience \"other\"`, "is not oauth.issuer", "(a token as the name)")
	wantInLog(t, leader)
}

// A node starts without its issuer, takes its keys when it comes, follows a rotation, and keeps the
// keys when the issuer goes again. Passwords work all the time.
func TestTokens_issuerComesAndGoes(t *testing.T) {
	t.Parallel()
	issuer := tokentest.Serve(t)
	issuer.SetDown(true)
	n := harness.Start(t, trusting(issuer)...)
	status, old := n.HTTP+"/api/v1/status", issuer.Token("ann", "tag:monitoring read:*/*")
	bearer(t, n, old).want("GET", status, "", 503, "no_keys")
	basic(t, n, "guest", "guest").want("GET", status, "", 200, `"kind":"oauth_no_keys"`)
	basic(t, n, "", "").want("GET", n.HTTP+"/readyz", "", 200, "ready")

	issuer.SetDown(false)
	conn, err := dialWith(t, n, "any", old)
	if err != nil {
		t.Fatal(err)
	}
	issuer.Rotate()
	current := issuer.Token("ann", "tag:monitoring read:*/*")
	bearer(t, n, current).want("GET", status, "", 200, `"oauth_keys":1`)

	issuer.SetDown(true)
	if _, err := dialWith(t, n, "any", old); err == nil || client.Code(err) != 0 {
		t.Errorf("a key that the node can't look up gives %v, want an end that lets the client try again", err)
	}
	bearer(t, n, current).want("GET", status, "", 200, `"kind":"oauth_old_keys"`)
	if count, err := n.Metric("/metrics", `millrace_problems{kind="oauth_old_keys"}`); count != 1 {
		t.Errorf("the metric of the problem is %v (%v)", count, err)
	}
	if _, err := conn.Metadata(t.Context(), "s"); err != nil {
		t.Errorf("the open connection: %v", err)
	}
	wantInLog(t, n, "can't be loaded", "loaded again")
}

// The commands take a token in place of the password. One that follows a stream outlives its first
// token if the file has a new one.
func TestTokens_commands(t *testing.T) {
	t.Parallel()
	issuer := tokentest.New(t)
	n := harness.Start(t, "--oauth-jwks", issuer.KeysFile(), "--oauth-resource-server-id", tokentest.Audience, "--log-level", "info",
		"--oauth-scope-claims", "roles", "--oauth-scope-aliases", "ops=rabbitmq.tag:administrator rabbitmq.write:*/*")
	file := filepath.Join(t.TempDir(), "token")
	save := func(token string) {
		if err := os.WriteFile(file, fmt.Appendf(nil, "\uFEFF%s \r\n", token), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	run := func(in string, exit int, part string, args ...string) {
		t.Helper()
		c := harness.StartCommand(t, strings.NewReader(in), args...)
		if got, text := c.Wait(time.Minute), c.Out()+c.Err(); got != exit || !strings.Contains(text, part) || strings.Contains(text, "blank") || anyToken.MatchString(text) {
			t.Errorf("%v: exit %d, %s", args, got, text)
		}
	}
	ops := "MILLRACE_PASSWORD=" + issuer.Token("ann", "", tokentest.Claims{"roles": []string{"ops"}})
	run("", 0, "orders", ops, "stream", "create", "orders", "--addr", n.HTTP)
	run("", 5, "the token needs a read scope", ops, "consume", "orders", "--stream", n.Stream)
	save(issuer.Token("bob", "tag:monitoring"))
	run("", 0, "orders", "stream", "list", "--addr", n.HTTP, "--password-file", file)
	save(issuer.Token("bob", "read:*/*", tokentest.Until(time.Now())))
	run("", 5, "does not accept the token", "consume", "orders", "--stream", n.Stream, "--password-file", file)

	save(issuer.Token("bob", "read:*/*", tokentest.Until(time.Now().Add(5*time.Second))))
	follower := harness.StartCommand(t, nil, "consume", "orders", "--offset", "first", "-f", "--stream", n.Stream, "--password-file", file)
	run("early\n", 0, "", ops, "publish", "orders", "--stream", n.Stream)
	rig.Eventually(t, "V10: the first message arrives", func() bool { return strings.Contains(follower.Out(), "early") })
	save(issuer.Token("bob", "read:*/*"))
	wantInLog(t, n, "its token has expired")
	run("late\n", 0, "", ops, "publish", "orders", "--stream", n.Stream)
	rig.Eventually(t, "V10: the second message arrives", func() bool { return strings.Contains(follower.Out(), "late") })
}
