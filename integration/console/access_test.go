package console

import (
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/node/config"
)

// A visitor sends requests as the page does.
type visitor struct {
	t      *testing.T
	node   *harness.Node
	header http.Header
}

func withPassword(t *testing.T, n *harness.Node, user, password string) visitor {
	req := http.Request{Header: http.Header{admin.SessionHeader: {admin.SessionNew}}}
	req.SetBasicAuth(user, password)
	return visitor{t, n, req.Header}
}

// signIn signs in a user whose password equals the name.
func signIn(t *testing.T, n *harness.Node, user string) visitor {
	t.Helper()
	body, header := withPassword(t, n, user, user).want(200, "POST", "/console/session")
	var answer struct{ Token string }
	harness.Must(t, json.Unmarshal([]byte(body), &answer))
	cookie, attributes, _ := strings.Cut(header.Get("Set-Cookie"), ";")
	if !strings.Contains(attributes, "HttpOnly; SameSite=Strict") {
		t.Errorf("the cookie has %q", attributes)
	}
	return visitor{t, n, http.Header{admin.SessionHeader: {answer.Token}, "Cookie": {cookie}}}
}

func (v visitor) with(name, value string) visitor {
	v.header = v.header.Clone()
	v.header.Set(name, value)
	return v
}

func (v visitor) want(status int, method, path string) (string, http.Header) {
	v.t.Helper()
	answer := v.node.Request(method, path, nil, func(r *http.Request, _ *http.Client) {
		r.Header = v.header
		r.Host = v.header.Get("Host")
	})
	return answer.Want(v.t, status), answer.Header
}

func addUser(t *testing.T, n *harness.Node, name string, tags ...string) {
	t.Helper()
	harness.Must(t, n.Call("POST", "/api/v1/users", admin.NewUser{Name: name, Tags: tags, Secret: admin.Secret{Password: name}}, nil))
}

func TestSession_guards(t *testing.T) {
	t.Parallel()
	n := harness.Start(t, "--http-console", "read-only")
	guest := signIn(t, n, "guest")
	guest.want(200, "GET", "/api/v1/users")
	guest.want(403, "DELETE", "/api/v1/vhosts/%2F")
	guest.want(403, "POST", "/console/stream/messages?vhost=/&stream=s")
	guest.with("Cookie", "").want(401, "GET", "/api/v1/users")
	guest.with(admin.SessionHeader, "").want(401, "GET", "/api/v1/users")
	guest.with("Via", "proxy").want(401, "GET", "/api/v1/users")
	guest.with("Sec-Fetch-Site", "cross-site").want(403, "DELETE", "/console/session")
	withPassword(t, n, "guest", "guest").with("Host", "other.example").want(421, "POST", "/console/session")
	guest.want(204, "DELETE", "/console/session")
	if _, header := guest.want(401, "GET", "/api/v1/users"); strings.Contains(header.Get("WWW-Authenticate"), "Basic") {
		t.Error("the browser would ask for a password")
	}

	addUser(t, n, "untagged")
	withPassword(t, n, "untagged", "untagged").want(403, "POST", "/console/session")
	for i := range config.Dev().Broker.FailedLogins {
		withPassword(t, n, "untagged", strconv.Itoa(i)).with("Via", "proxy").want(401, "GET", "/api/v1/streams")
	}
	if body, _ := withPassword(t, n, "untagged", "other").with("Via", "proxy").want(401, "POST", "/console/session"); !strings.Contains(body, "too_many_guesses") {
		t.Errorf("the sign-in has its own limit on guesses: %s", body)
	}
}

func TestSession_endsWithTheUsersRights(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	for user, change := range map[string]func(path string){
		"password": func(path string) {
			harness.Must(t, n.Call("PUT", path+"/password", admin.Secret{Password: "other"}, nil))
		},
		"deleted": func(path string) { harness.Must(t, n.Call("DELETE", path, nil, nil)) },
		"tags-removed-and-restored": func(path string) {
			harness.Must(t, n.Call("PUT", path+"/tags", admin.UserTags{}, nil))
			harness.Must(t, n.Call("PUT", path+"/tags", admin.UserTags{Tags: []string{"monitoring"}}, nil))
		},
	} {
		addUser(t, n, user, "monitoring")
		v := signIn(t, n, user)
		v.want(200, "GET", "/console/nodes")
		v.want(401, "POST", "/console/session") // a session can't renew itself
		change("/api/v1/users/" + user)
		v.want(401, "GET", "/console/nodes")
	}
}

func TestTenants_seeOnlyTheirOwn(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	addUser(t, n, "tenant", "management")
	addUser(t, n, "monitor", "monitoring")
	harness.Must(t, n.Call("POST", "/api/v1/vhosts", admin.NewVHost{Name: "own"}, nil))
	harness.Must(t, n.Call("PUT", "/api/v1/permissions/own/tenant", admin.Patterns{Read: "^open$", Write: "^closed$"}, nil))
	for stream, vhost := range map[string]string{"open": "own", "closed": "own", "secret": "/"} {
		harness.Must(t, n.Call("POST", "/api/v1/streams", admin.CreateStream{VHost: vhost, Name: stream}, nil))
	}
	nobody, tenant, monitor := visitor{t, n, http.Header{}}, signIn(t, n, "tenant"), signIn(t, n, "monitor")
	for path, status := range map[string][2]int{ // for the tenant and the monitor
		"streams": {200, 200}, "streams?vhost=/": {404, 200}, "nodes": {403, 200}, "events": {403, 200}, "history": {403, 200}, "history?span=1": {403, 400},
		"stream/history?vhost=own&stream=closed":  {200, 200},
		"stream/history?vhost=/&stream=secret":    {404, 200},
		"stream/messages?vhost=own&stream=open":   {200, 403},
		"stream/messages?vhost=own&stream=closed": {403, 403},
		"stream/messages?vhost=/&stream=secret":   {404, 403},
	} {
		nobody.want(401, "GET", "/console/"+path)
		monitor.want(status[1], "GET", "/console/"+path)
		if body, _ := tenant.want(status[0], "GET", "/console/"+path); strings.Contains(body, "secret") {
			t.Errorf("%s tells the tenant: %s", path, body)
		}
	}
	for stream, status := range map[string]int{"own&stream=open": 403, "own&stream=closed": 400, "/&stream=secret": 404} { // 400 is for the missing body
		nobody.want(401, "POST", "/console/stream/messages?vhost="+stream)
		monitor.want(403, "POST", "/console/stream/messages?vhost="+stream)
		tenant.want(status, "POST", "/console/stream/messages?vhost="+stream)
	}
	tenant.want(403, "POST", admin.DeletedPath+"/undelete")
	monitor.want(403, "POST", admin.DeletedPath+"/undelete")
	monitor.want(404, "GET", "/peer/console/streams/own/open/messages")
	monitor.want(403, "DELETE", "/api/v1/streams/own/open")
	if body, _ := monitor.want(200, "GET", "/console/events"); strings.Contains(body, "tenant") {
		t.Errorf("events name users to a monitor: %s", body)
	}
	harness.Must(t, n.Call("DELETE", "/api/v1/permissions/own/tenant", nil, nil))
	tenant.want(404, "GET", "/console/stream/messages?vhost=own&stream=open")
}
