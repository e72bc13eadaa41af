package kafkadiff

import "github.com/twmb/franz-go/pkg/kmsg"

func (g *generator) apiVersions() {
	g.add(&kmsg.ApiVersionsRequest{
		Version: g.version(kmsg.ApiVersions), ClientSoftwareName: mostly(g, 4, "program", "", "a b"), ClientSoftwareVersion: "1.0",
	})
}

// login ends in a request that needs a user, which shows whether the login has worked.
func (g *generator) login() {
	handshake := &kmsg.SASLHandshakeRequest{Version: g.version(kmsg.SASLHandshake), Mechanism: "PLAIN"}
	authenticate := &kmsg.SASLAuthenticateRequest{Version: g.version(kmsg.SASLAuthenticate), SASLAuthBytes: []byte(guestToken)}
	probe := &kmsg.FindCoordinatorRequest{Version: g.version(kmsg.FindCoordinator), CoordinatorKey: g.groups[0].name}
	step := Step{request: handshake, login: []kmsg.Request{authenticate, probe}}
	withToken := func(token string) func() { return func() { authenticate.SASLAuthBytes = []byte(token) } }
	g.vary(&step, 2, []variation{
		{"the user as authorization id", withToken("guest" + guestToken)},
		{"another authorization id", withToken("other" + guestToken)},
		{"a wrong password", withToken("\x00guest\x00wrong")},
		{"no password", withToken("\x00guest\x00")},
		{"an unknown user", withToken("\x00" + g.name("user") + "\x00guest")},
		{"a malformed token", withToken("guest")},
		{"another mechanism", func() { handshake.Mechanism = pick(g, "GSSAPI", "plain", "") }},
		{"no token", func() { step.login = []kmsg.Request{probe} }},
		{"no handshake", func() { step.request, step.login = authenticate, []kmsg.Request{probe} }},
		{"no login", func() { step.request, step.login = probe, []kmsg.Request{} }},
		{"a second handshake", func() { step.login = []kmsg.Request{authenticate, handshake, probe} }},
	})
	g.addStep(step)
}
