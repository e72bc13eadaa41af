package link

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"
)

// A connection between nodes has one of three forms. Each end chooses from its own
// credentials and the connection's addresses. Nothing that the peer sends can weaken the
// choice.
//
//	certificates       TLS; each end shows one, and checks the other's
//	a secret           TLS with an ephemeral key that nobody checks:
//	                   the proofs that follow are bound to the connection
//	a secret, and both
//	ends on loopback   no TLS: the traffic never leaves the machine
//
// A man in the middle needs two TLS connections. They export different keys, so a relayed
// proof is invalid. A downgrade fails too: a dialer omits TLS only towards loopback, and an
// acceptor allows that only from loopback.

// isSameMachine reports whether a connection stays on this machine.
func isSameMachine(conn net.Conn) bool {
	return loopback(conn.LocalAddr()) && loopback(conn.RemoteAddr())
}

func loopback(a net.Addr) bool {
	t, ok := a.(*net.TCPAddr)
	return ok && t.IP.IsLoopback()
}

// dialed adds TLS to an outgoing connection if its form needs that. binding is a key that
// only the two ends know, or nil without TLS.
func (m *Mux) dialed(ctx context.Context, conn net.Conn, cred *credentials, h *hello) (over net.Conn, under *cork, binding []byte, err error) {
	names := []string{protocolNames[h.purpose]}
	var config *tls.Config
	switch {
	case cred.cert != nil:
		config = m.tlsConfig(cred.cert, cred.roots, names, x509.ExtKeyUsageServerAuth, cred.cluster, h.to)
	case m.config.near(conn):
		return conn, nil, nil, nil
	default:
		config = boundConfig(nil, names)
	}
	under = &cork{Conn: conn}
	over, binding, err = m.shake(ctx, tls.Client(under, config))
	var garbled tls.RecordHeaderError
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.As(err, &garbled) {
		err = fmt.Errorf("%w (is that the port between nodes, of a node of this version?)", err)
	}
	return over, under, binding, err
}

// firstOfTLS is the first byte of a TLS client hello. No Purpose has this value.
const firstOfTLS = 0x16

// accepted is like dialed for an incoming connection. If the dialer does not use TLS, early
// holds the byte that was read to find that out.
func (m *Mux) accepted(conn net.Conn, cred *credentials) (over net.Conn, under *cork, binding, early []byte, err error) {
	names := []string{protocolNames[PurposeLink], protocolNames[PurposeRaft], protocolNames[PurposeOneShot]}
	var config *tls.Config
	if cred.cert != nil {
		config = m.tlsConfig(cred.cert, cred.roots, names, x509.ExtKeyUsageClientAuth, cred.cluster, "")
	} else {
		first := make([]byte, 1)
		if _, err = io.ReadFull(conn, first); err != nil || first[0] != firstOfTLS {
			return conn, nil, nil, first, err
		}
		conn = &peekedConn{conn, first}
		config = boundConfig(m.ephemeral, names)
	}
	under = &cork{Conn: conn}
	over, binding, err = m.shake(m.ctx, tls.Server(under, config))
	return over, under, binding, nil, err
}

// shake performs the TLS handshake and exports the binding key.
func (m *Mux) shake(ctx context.Context, over *tls.Conn) (net.Conn, []byte, error) {
	ctx, cancel := context.WithTimeout(ctx, m.config.TLSTimeout)
	defer cancel()
	if err := over.HandshakeContext(ctx); err != nil {
		return nil, nil, fmt.Errorf("TLS handshake: %w", err)
	}
	state := over.ConnectionState()
	binding, err := state.ExportKeyingMaterial(bindingLabel, nil, bindingBytes)
	return over, binding, err
}

const (
	bindingLabel = "EXPORTER-millrace-link"
	bindingBytes = 32
)

// peekedConn replays the bytes that were already read from a connection.
type peekedConn struct {
	net.Conn
	first []byte
}

func (b *peekedConn) Read(p []byte) (int, error) {
	if len(b.first) == 0 {
		return b.Conn.Read(p)
	}
	n := copy(p, b.first)
	b.first = b.first[n:]
	return n, nil
}

// boundConfig configures TLS for nodes that authenticate by the secret alone. The acceptor
// passes its ephemeral certificate, and the dialer nil.
func boundConfig(cert *tls.Certificate, names []string) *tls.Config {
	c := &tls.Config{
		MinVersion:             tls.VersionTLS13, // its exported key depends on the whole handshake
		NextProtos:             names,
		InsecureSkipVerify:     true, // proofs are bound to the connection instead
		SessionTicketsDisabled: true,
		VerifyConnection:       sameProtocol,
	}
	if cert != nil {
		c.Certificates = []tls.Certificate{*cert}
	}
	return c
}

func sameProtocol(s tls.ConnectionState) error {
	if s.NegotiatedProtocol == "" {
		return fmt.Errorf("%w: no common protocol name", ErrHandshake)
	}
	return nil
}

// ephemeralYears outlasts any process. No peer checks the expiry.
const ephemeralYears = 10

// newEphemeral creates the self-signed certificate that TLS needs when nodes authenticate
// by the secret.
func newEphemeral(now time.Time) (*tls.Certificate, error) {
	pair, err := sign(&x509.Certificate{
		Subject:     pkix.Name{CommonName: "a millrace node with a cluster secret"},
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		NotBefore:   now.Add(-clockSlack), NotAfter: now.AddDate(ephemeralYears, 0, 0),
	}, nil, nil)
	if err != nil {
		return nil, err
	}
	cert, err := tls.X509KeyPair(pair.CertPEM, pair.KeyPEM)
	return &cert, err
}
