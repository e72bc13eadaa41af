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
		b.warn(c.conn.Peer, errMemory, "connection", c.name)
	case errors.Is(err, socket.ErrHandshake) && (isDisconnect(err) || b.context.Err() != nil):
		// a probe that only checks whether the port is open
	case errors.Is(err, socket.ErrHandshake):
		b.warn(c.conn.Peer, err, "guess", guessTLSFailure(err))
	case errors.As(err, &broken) && c.access.quota == nil:
		b.warn(c.conn.Peer, err, "guess", guessProtocol(c.frames.First[:]))
	case errors.As(err, &broken), errors.Is(err, socket.ErrBlocked), errors.Is(err, socket.ErrKeyUpdates):
		b.warn(c.conn.Peer, err, "connection", c.name)
	case logins.Logged(err):
	case errors.As(err, new(delayedRefusal)), errors.Is(err, socket.ErrProxyHeader):
		b.warn(c.conn.Peer, err)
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

const warningPause = 5 * time.Second

// warn logs a client's mistake. All clients share one rate limit, so that they can't flood the log.
func (b *Broker) warn(peer netip.AddrPort, err error, pairs ...any) {
	suppressed, due := b.warnings.Allow(warningPause)
	if !due {
		return
	}
	pairs = append([]any{"peer", peer.String(), "error", err, "more", suppressed}, pairs...)
	b.config.Log.Warn("client turned away", pairs...)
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
func guessTLSFailure(err error) string {
	var header tls.RecordHeaderError
	var remote *net.OpError
	switch {
	case errors.As(err, &header) && bytes.HasPrefix(header.RecordHeader[:], []byte{0, 0}):
		return "a stream client without TLS: plain clients have a port of their own, stream.addr"
	case errors.As(err, &header) && socket.LooksProxied(header.RecordHeader[:]):
		return socket.GuessProxied
	case errors.As(err, &header):
		return "not TLS: this port speaks the stream protocol over TLS"
	case errors.As(err, &remote) && remote.Op == "remote error":
		return "the client does not trust the certificate of this node, or has no protocol in common with it"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "the client's certificate is not signed by tls.client_ca, or has expired"
	}
	return "see tls.verify"
}
