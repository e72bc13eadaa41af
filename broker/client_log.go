package broker

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"syscall"
	"time"

	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/broker/socket"
)

// connectionLog adds a connection's name to each line.
type connectionLog struct {
	to   Logger
	name string
}

func (l *connectionLog) Debug(message string, pairs ...any) { l.to.Debug(message, l.named(pairs)...) }
func (l *connectionLog) Info(message string, pairs ...any)  { l.to.Info(message, l.named(pairs)...) }
func (l *connectionLog) Warn(message string, pairs ...any)  { l.to.Warn(message, l.named(pairs)...) }

func (l *connectionLog) named(pairs []any) []any {
	return append([]any{"connection", l.name}, pairs...)
}

// Mistake is an error of Session.Run that the client has caused. The log reports it as a warning, with the pairs.
type Mistake struct {
	Err   error
	Pairs []any
}

func (m Mistake) Error() string { return m.Err.Error() }
func (m Mistake) Unwrap() error { return m.Err }

// logEnd logs why a connection ended, unless it ended normally.
func (c *Client) logEnd(err error) {
	mistake, isMistake := errors.AsType[Mistake](err)
	switch {
	case c.account.Dropped():
		c.warn(errMemory, "connection", c.name)
	case errors.Is(err, socket.ErrHandshake) && (isDisconnect(err) || c.broker.context.Err() != nil):
		// a probe that only checks whether the port is open
	case errors.Is(err, socket.ErrHandshake):
		c.warn(err, "guess", guessTLSFailure(err, c.Protocol))
	case isMistake:
		c.warn(mistake.Err, mistake.Pairs...)
	case errors.Is(err, socket.ErrBlocked), errors.Is(err, socket.ErrKeyUpdates):
		c.warn(err, "connection", c.name)
	case logins.Logged(err):
	case errors.Is(err, socket.ErrProxyHeader):
		c.warn(err)
	case err == nil, errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed):
	default:
		c.log.Debug("connection ended", "error", err)
	}
}

// errMemory says that the connection was closed to free memory for others.
var errMemory = errors.New("the memory for connections is spent, and this one kept much of it waiting: see memory.limit")

// isDisconnect reports whether err only says that one side closed the socket.
func isDisconnect(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, syscall.ECONNRESET)
}

const (
	warningPause = 5 * time.Second
	// warningsMax bounds the lines about clients' mistakes in one warningPause, so that many clients can't flood the log.
	warningsMax = 10
)

// warn logs a client's mistake, at most once in warningPause for each address and user. A stranger has no user.
func (b *Broker) warn(peer netip.AddrPort, user string, err error, pairs ...any) {
	repeated, others, due := b.warnings.Due(peer.Addr().String()+" "+user, time.Now())
	if !due {
		return
	}
	pairs = append([]any{"peer", peer.String(), "error", err, "more", repeated + others}, pairs...)
	if user != "" {
		pairs = append(pairs, "user", user)
	}
	b.config.Log.Warn("client turned away", pairs...)
}

func (c *Client) warn(err error, pairs ...any) {
	c.broker.warn(c.conn.Peer, c.User(), err, pairs...)
}

// guessTLSFailure names the likely cause of a failed TLS handshake.
func guessTLSFailure(err error, protocol string) string {
	var header tls.RecordHeaderError
	var alert *net.OpError
	// A frame of either protocol begins with its length as four bytes, and the first frame is short.
	isPlainFrame := errors.As(err, &header) && bytes.HasPrefix(header.RecordHeader[:], []byte{0, 0})
	switch {
	case isPlainFrame && protocol == ProtocolKafka:
		return "a Kafka client without TLS: give it security.protocol=SSL or SASL_SSL, or the port kafka.addr"
	case isPlainFrame:
		return "a stream client without TLS: plain clients have a port of their own, stream.addr"
	case errors.As(err, &header) && socket.LooksProxied(header.RecordHeader[:]):
		return socket.GuessProxied
	case errors.As(err, &header) && protocol == ProtocolKafka:
		return "not TLS: this port speaks Kafka's protocol over TLS"
	case errors.As(err, &header):
		return "not TLS: this port speaks the " + protocol + " protocol over TLS"
	// OpenSSL refuses a certificate before it has begun to encrypt, so its alert looks like a damaged record.
	case errors.As(err, &alert) && (alert.Op == "remote error" || alert.Err.Error() == "tls: bad record MAC"):
		return "the client does not trust the certificate of this node, or has no protocol in common with it"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "the client's certificate is not signed by tls.client_ca, or has expired"
	}
	return "see tls.verify"
}
