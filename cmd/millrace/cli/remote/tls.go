package remote

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"

	"github.com/spf13/pflag"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/usertext"
)

// tlsFlags name the authorities that a command trusts and its client certificate.
type tlsFlags struct {
	ca, cert, key string
	insecure      bool
}

func (s *tlsFlags) addFlags(flags *pflag.FlagSet, t *terminal.Terminal) {
	flags.StringVar(&s.ca, "ca", t.Getenv("MILLRACE_CA"), "over TLS: file with the CA certificates to trust (MILLRACE_CA; default: the system's)")
	flags.StringVar(&s.cert, "cert", t.Getenv("MILLRACE_CERT"), "over TLS: file with a client certificate (MILLRACE_CERT)")
	flags.StringVar(&s.key, "key", t.Getenv("MILLRACE_KEY"), "over TLS: file with its key (MILLRACE_KEY)")
	flags.BoolVar(&s.insecure, "insecure", false, "over TLS: accept any certificate; a man in the middle can then read everything")
}

// given reports whether a flag that implies TLS is set.
func (s *tlsFlags) given() bool { return s.ca != "" || s.cert != "" || s.key != "" || s.insecure }

// Settings loads the files and returns the TLS configuration.
func (s *tlsFlags) Settings() (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: s.insecure, DynamicRecordSizingDisabled: true}
	if s.ca != "" {
		text, err := usertext.ReadPEM(s.ca)
		if err != nil {
			return nil, terminal.Fail(terminal.BadUsage, "read the authorities: %w", err)
		}
		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM(text) {
			return nil, terminal.Usage("--ca %s holds no certificate (PEM, BEGIN CERTIFICATE)", s.ca)
		}
	}
	if (s.cert != "") != (s.key != "") {
		return nil, terminal.Usage("--cert and --key must be used together")
	}
	if s.cert != "" {
		pair, err := readPair(s.cert, s.key)
		if err != nil {
			return nil, terminal.Fail(terminal.BadUsage, "read the client certificate: %w", err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}

// Untrusted explains a failed TLS handshake. It returns nil for other errors.
func Untrusted(addr string, err error) *terminal.Problem {
	var unverified *tls.CertificateVerificationError
	var plain tls.RecordHeaderError
	var remote *net.OpError
	switch {
	case errors.As(err, &unverified):
		return terminal.Fail(terminal.NotAllowed, "%s shows a certificate that is not trusted: %w", addr, unverified.Err).
			Suggest("--ca FILE       trust the authority that issued it", "millrace check tls HOST:PORT --insecure    what it shows")
	case errors.As(err, &plain), errors.Is(err, http.ErrSchemeMismatch):
		return terminal.Fail(terminal.Unreachable, "%s does not speak TLS: %w", addr, err).Suggest("without --tls or https://, if nobody else can listen")
	case errors.As(err, &remote) && remote.Op == "remote error":
		return terminal.Fail(terminal.NotAllowed, "%s ends the TLS handshake: %w", addr, err).Suggest("--cert FILE --key FILE    if it requires a client certificate")
	}
	return nil
}

// readPair reads a certificate and its key.
func readPair(cert, key string) (tls.Certificate, error) {
	certPEM, err := usertext.ReadPEM(cert)
	if err != nil {
		return tls.Certificate{}, err
	}
	keyPEM, err := usertext.ReadPEM(key)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	return pair, usertext.ExplainKey(keyPEM, err)
}
