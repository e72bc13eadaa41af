package broker

import (
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/internal/admission/logins"
)

// clientOf describes a connection for its login.
func clientOf(conn *socket.Conn, port logins.Port, certificateLogin string) logins.Client {
	client := logins.Client{
		Origin:           logins.Origin{Port: port, Address: logins.ClientAddress(conn.Peer.Addr(), conn.Local.Addr())},
		CertificateLogin: certificateLogin,
	}
	if conn.Secure() {
		client.TLS = new(conn.TLS())
	}
	return client
}

// tokenExpired closes a connection whose client has not renewed its token in time.
func (s *session) tokenExpired() {
	s.log.Info("connection closed, because its token has expired", "user", s.access.user())
	s.kill()
}
