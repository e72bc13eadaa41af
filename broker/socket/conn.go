package socket

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"time"
)

// The failures of a connection that are worth a line in the log.
var (
	ErrHandshake  = errors.New("TLS handshake failed")
	ErrKeyUpdates = errors.New("client asked for too many changes of keys under TLS")
	ErrBlocked    = errors.New("client did not read")
)

// Conn is a client's connection.
type Conn struct {
	Stream      net.Conn // carries the frames: the socket itself, or TLS over it
	Peer, Local netip.AddrPort
	Proxied     bool // a load balancer has sent a PROXY header

	raw  net.Conn
	tls  *tls.Conn // nil on the plain port
	cork *cork     // between tls and raw
}

// New wraps an accepted socket. The settings are nil on the plain port.
func New(raw net.Conn, settings *tls.Config) *Conn {
	c := &Conn{Stream: raw, raw: raw, Peer: AddrPort(raw.RemoteAddr()), Local: AddrPort(raw.LocalAddr())}
	if tcp, ok := raw.(*net.TCPConn); ok {
		tcp.SetNoDelay(true)
	}
	if settings != nil {
		c.cork = &cork{Conn: raw}
		c.tls = tls.Server(c.cork, settings)
		c.Stream = c.tls
	}
	return c
}

// Secure reports whether the connection uses TLS.
func (c *Conn) Secure() bool { return c.tls != nil }

// TLS returns the state of a secure connection.
func (c *Conn) TLS() tls.ConnectionState { return c.tls.ConnectionState() }

// Handshake runs the TLS handshake of a secure connection. The timeout counts from accepted.
func (c *Conn) Handshake(ctx context.Context, accepted time.Time, timeout time.Duration) error {
	if c.tls == nil {
		return nil
	}
	if err := c.raw.SetDeadline(accepted.Add(timeout)); err != nil {
		return err
	}
	if err := c.tls.HandshakeContext(ctx); err != nil {
		if TimedOut(err) {
			err = fmt.Errorf("not within %s: see stream.tls.handshake_timeout", timeout)
		}
		return fmt.Errorf("%w: %w", ErrHandshake, err)
	}
	c.cork.set(true)
	return c.raw.SetDeadline(time.Time{})
}

// CloseWrite tells the client that nothing more follows, and reports whether that worked.
func (c *Conn) CloseWrite() bool {
	if c.cork != nil {
		c.cork.set(false)
	}
	half, ok := c.Stream.(interface{ CloseWrite() error })
	return ok && half.CloseWrite() == nil
}

// Close closes the socket itself. Closing TLS would wait for a client that does not read.
func (c *Conn) Close() { c.raw.Close() }

// AddrPort converts a TCP address. It returns the zero value for other kinds.
func AddrPort(a net.Addr) netip.AddrPort {
	if tcp, ok := a.(*net.TCPAddr); ok {
		port := tcp.AddrPort()
		return netip.AddrPortFrom(port.Addr().Unmap(), port.Port())
	}
	return netip.AddrPort{}
}

// TimedOut reports whether err comes from a deadline.
func TimedOut(err error) bool {
	var netErr net.Error
	return errors.As(err, &netErr) && netErr.Timeout()
}

// rawConn returns the descriptor of a socket or file. TLS and in-memory files have none.
func rawConn(of any) (syscall.RawConn, bool) {
	conn, ok := of.(syscall.Conn)
	if !ok {
		return nil, false
	}
	raw, err := conn.SyscallConn()
	return raw, err == nil
}
