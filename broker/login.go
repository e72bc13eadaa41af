package broker

import (
	"context"
	"slices"

	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/internal/admission/logins"
)

// authenticator finds out which user a connection belongs to.
type authenticator struct {
	logins           *logins.Guard
	directory        Directory
	certificateLogin string // see Config.CertificateLogin
}

// logIn checks the client's password or certificate, and returns its user.
func (a *authenticator) logIn(ctx context.Context, conn *socket.Conn, mechanism string, data []byte) (string, error) {
	origin := logins.Origin{Port: logins.StreamPort, Address: logins.ClientAddress(conn.Peer.Addr(), conn.Local.Addr())}
	if mechanism != saslExternal || !conn.Secure() {
		user, password, err := parseSASL(mechanism, data)
		if err != nil {
			return "", err
		}
		return user, a.logins.Password(ctx, origin, user, password)
	}
	var names []string
	if chains := conn.TLS().VerifiedChains; len(chains) > 0 { // verified against tls.client_ca
		names = certifiedUsers(chains[0][0], a.certificateLogin)
	}
	if len(names) == 0 {
		return "", errNoCertificate
	}
	user := names[0]
	for _, name := range slices.Backward(names) { // the first name that exists wins
		if _, exists := a.directory.View().User(name); exists {
			user = name
		}
	}
	return user, a.logins.Certified(origin, user)
}
