package admin

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/broker/admission/tokens"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node/config"
)

const sessionPath = "/console/session"

// loginAnswer tells the console what to offer. The node checks each request all the same.
type loginAnswer struct {
	Token         string `json:"token"`
	User          string `json:"user"`
	Node          string `json:"node"`
	Monitor       bool   `json:"monitor"`
	Policymaker   bool   `json:"policymaker"`
	Administrator bool   `json:"administrator"`
	ReadOnly      bool   `json:"read_only"`
	// Others has the other members, for when this node fails. Only monitors get their HTTP addresses.
	Others map[string]string `json:"others"`
	// Guards is always set. A console of 0.10 that is still open sends no dry runs without it.
	Guards bool `json:"guards"`
}

// Sessions identifies the user of a request, by a password, a token or a session of the console.
type Sessions struct {
	*sessionStore
	guard    *logins.Guard
	node     string
	readOnly bool
}

func newSessions(p Parts) *Sessions {
	store := newSessionStore(func(name string) (*catalog.User, bool) { return p.Cluster.View().User(name) })
	return &Sessions{store, p.Logins, p.Config.NodeName, p.Config.HTTPConsole == config.ConsoleReadOnly}
}

// Routes returns the calls that sign in and out.
func (s *Sessions) Routes() []Route {
	return []Route{
		{"POST", sessionPath, Tenant, here, s.signIn},
		{"DELETE", sessionPath, Anyone, here, s.signOut},
	}
}

func (s *Sessions) identify(r *Request) (id logins.Identity, err error) {
	if r.Header.Get(SessionHeader) != "" {
		// The challenge Basic would make the browser open its own password dialog.
		r.writer.Header().Set("WWW-Authenticate", "Session")
	}
	secrets, ok := sessionSecretsOf(r.Request)
	if !ok {
		return login(s.guard, r.Request)
	}
	switch id, ok = s.User(secrets); {
	case !ok:
		return id, errSessionEnded
	case !id.ByToken() && s.guard.Certified(logins.Endpoint{Port: logins.HTTPPort, Address: senderAddress(r.Request)}, id.Name) != nil:
		return id, errLoopbackLogin
	case s.readOnly && r.Method != http.MethodGet:
		return id, errReadOnly
	}
	return id, nil
}

func (s *Sessions) signIn(r *Request) (any, error) {
	// Check the password again, now that r.View is fixed. Otherwise a session could renew
	// itself, or outlive a password that changed during the first check.
	id, err := login(s.guard, r.Request)
	if err != nil {
		return nil, err
	}
	tags, ok := id.Tags(r.View)
	if !ok || id.Name != r.User {
		return nil, errBadCredentials
	}
	user, _ := r.View.User(id.Name)
	secrets := s.Begin(id, user)
	setSessionCookie(r.writer, r.Request, secrets.Cookie)
	answer := loginAnswer{
		Token: secrets.Token, User: id.Name, Node: s.node, ReadOnly: s.readOnly, Others: map[string]string{}, Guards: true,
		Monitor: Monitor.grantedTo(tags), Policymaker: Policymaker.grantedTo(tags), Administrator: Administrator.grantedTo(tags),
	}
	for n := range r.View.Nodes() {
		if string(n.ID) != s.node {
			answer.Others[string(n.ID)] = when(answer.Monitor, n.HTTP)
		}
	}
	return answer, nil
}

func (s *Sessions) signOut(r *Request) (any, error) {
	if secrets, ok := sessionSecretsOf(r.Request); ok {
		s.End(secrets)
		setSessionCookie(r.writer, r.Request, "")
	}
	return nil, nil
}

// login checks the password or the token of a request. All ports use the same guard, so they
// share one limit on guesses.
func login(guard *logins.Guard, req *http.Request) (id logins.Identity, err error) {
	from := logins.Endpoint{Port: logins.HTTPPort, Address: senderAddress(req)}
	if scheme, token, _ := strings.Cut(req.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		id, err = guard.Token(req.Context(), from, []byte(token))
	} else if user, password, ok := req.BasicAuth(); ok {
		id, err = guard.Secret(req.Context(), from, user, []byte(password))
	} else {
		return id, errNoCredentials
	}
	return id, loginFailure(err)
}

// loginFailure keeps the details for the log, because they tell a stranger about the settings.
func loginFailure(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, tokens.ErrNoKeys):
		return tokens.ErrNoKeys
	case errors.Is(err, tokens.ErrExpired):
		return tokens.ErrExpired
	case errors.Is(err, tokens.ErrRefused):
		return tokens.ErrRefused
	case errors.Is(err, logins.ErrLate):
		return fmt.Errorf("%w: %w", errLateLogin, err)
	case errors.Is(err, logins.ErrLimited):
		return errLimitedLogin
	case errors.Is(err, logins.ErrLoopbackOnly):
		return errLoopbackLogin
	}
	return errBadCredentials
}

// proxyHeaders show that a request came through a proxy.
var proxyHeaders = []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip", "Via"}

// senderAddress returns the client's address. A proxy on this machine would make every client
// look local, and users such as guest may log in from loopback only. So a forwarded request
// never counts as local: it gets the address that the nearest proxy saw, or 0.0.0.0. Only a
// proxy on this machine is trusted, because others could invent addresses to evade limits.
func senderAddress(req *http.Request) netip.Addr {
	remote, err := netip.ParseAddrPort(req.RemoteAddr)
	if err != nil {
		return netip.IPv4Unspecified()
	}
	address := remote.Addr().Unmap()
	if !address.IsLoopback() {
		return address
	}
	for _, name := range proxyHeaders {
		if _, forwarded := req.Header[name]; forwarded {
			return seenByProxy(req)
		}
	}
	if req.ProtoMajor == 1 && req.ProtoMinor == 0 { // as nginx forwards by default, without any header
		return netip.IPv4Unspecified()
	}
	if local, ok := req.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr); ok {
		return logins.ClientAddress(address, local.AddrPort().Addr())
	}
	return address
}

func seenByProxy(req *http.Request) netip.Addr {
	seen := strings.Join(req.Header.Values("X-Forwarded-For"), ",")
	seen = strings.TrimSpace(seen[strings.LastIndex(seen, ",")+1:])
	address, err := netip.ParseAddr(seen)
	if err != nil {
		with, _ := netip.ParseAddrPort(seen) // some proxies add the port
		address = with.Addr()
	}
	address = address.Unmap()
	if !address.IsValid() || address.IsLoopback() {
		return netip.IPv4Unspecified()
	}
	return address
}
