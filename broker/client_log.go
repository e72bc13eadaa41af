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

// logEnd logs why a connection ended, unless it ended normally.
func (c *Client) logEnd(err error) {
	b := c.broker
	broken := violation{}
	switch {
	case c.account.Dropped():
		c.warn(errMemory, "connection", c.name)
	case errors.Is(err, socket.ErrHandshake) && (isDisconnect(err) || b.context.Err() != nil):
		// a probe that only checks whether the port is open
	case errors.Is(err, socket.ErrHandshake):
		c.warn(err, "guess", guessTLSFailure(err, c.Protocol))
	case errors.As(err, &broken) && c.access.quota == nil:
		c.warn(err, "guess", guessProtocol(c.frames.First[:]))
	case errors.As(err, &broken), errors.Is(err, socket.ErrBlocked), errors.Is(err, socket.ErrKeyUpdates):
		c.warn(err, "connection", c.name)
	case logins.Logged(err):
	case errors.As(err, new(delayedRefusal)), errors.Is(err, socket.ErrProxyHeader):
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
	c.broker.warn(c.conn.Peer, c.access.user(), err, pairs...)
}

// guessProtocol names a foreign protocol by a connection's first bytes.
func guessProtocol(first []byte) string {
	switch {
	case first[0] == 0x16:
		return "TLS: this port is plain; clients over TLS have a port of their own, stream.tls.addr"
	case socket.LooksProxied(first):
		return socket.GuessProxied
	case bytes.HasPrefix(first, []byte("AMQP")):
		return "AMQP: this port speaks the stream protocol; AMQP 0-9-1 has a port of its own, amqp.addr"
	case bytes.Equal(first, []byte("GET ")), bytes.Equal(first, []byte("POST")),
		bytes.Equal(first, []byte("HEAD")), bytes.Equal(first, []byte("PUT ")):
		return "HTTP: this port speaks the stream protocol"
	}
	return "not the stream protocol"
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
