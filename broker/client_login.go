package broker

import (
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/cluster/password/scram"
	"github.com/millrace/millrace/wire"
)

// ErrVHostAccess refuses a client that wants to enter a virtual host.
var ErrVHostAccess = errors.New("user has no access to the virtual host")

// Authenticate checks a password, token or certificate. Login takes the result.
func (c *Client) Authenticate(port logins.Port, mechanism string, data []byte) (logins.Identity, error) {
	return c.check(func() (logins.Identity, error) {
		return c.broker.logins.SASL(c.broker.context, c.loginClient(port), mechanism, data)
	})
}

// AuthenticateAgain checks a new password or token of the connection's user.
func (c *Client) AuthenticateAgain(port logins.Port, secret []byte) (logins.Identity, error) {
	return c.check(func() (logins.Identity, error) {
		return c.broker.logins.Secret(c.broker.context, c.loginClient(port).Endpoint, c.User(), secret)
	})
}

// AuthenticateByKey checks the client key of a SCRAM login, under the limits of a password.
func (c *Client) AuthenticateByKey(port logins.Port, user string, key scram.ClientKey) (logins.Identity, error) {
	return c.check(func() (logins.Identity, error) {
		if err := c.broker.logins.ClientKey(c.broker.context, c.loginClient(port).Endpoint, user, key); err != nil {
			return logins.Identity{}, err
		}
		return logins.Identity{Name: user}, nil
	})
}

// AuthenticateByToken checks a token, and takes no password in its place.
func (c *Client) AuthenticateByToken(port logins.Port, token []byte) (logins.Identity, error) {
	return c.check(func() (logins.Identity, error) {
		return c.broker.logins.Token(c.broker.context, c.loginClient(port).Endpoint, token)
	})
}

// TakesTokens reports whether the node has an issuer of tokens.
func (c *Client) TakesTokens() bool { return c.broker.logins.TakesTokens() }

// CertifiedUser returns the name in the client's verified certificate, or "".
func (c *Client) CertifiedUser(port logins.Port) string {
	return c.broker.logins.CertifiedUser(c.loginClient(port))
}

// AuthenticateAs asks for no proof, so the name must come from CertifiedUser or from a setting. It checks only that
// the user exists, and may log in from the client's address.
func (c *Client) AuthenticateAs(port logins.Port, user string) (logins.Identity, error) {
	return c.check(func() (logins.Identity, error) {
		if err := c.broker.logins.Certified(c.loginClient(port).Endpoint, user); err != nil {
			return logins.Identity{}, err
		}
		return logins.Identity{Name: user}, nil
	})
}

// check runs login, and counts a failure in the node's stats. It extends the handshake's deadline by the time that
// login took, because that delay is not the client's fault.
func (c *Client) check(login func() (logins.Identity, error)) (logins.Identity, error) {
	began := time.Now()
	id, err := login()
	if !c.frames.Until.IsZero() {
		c.frames.Until = c.frames.Until.Add(time.Since(began))
	}
	if err != nil && !errors.Is(err, logins.ErrLate) && !logins.IsUnrelatedToPassword(err) {
		c.broker.stats.failedLogins.Add(1)
	}
	return id, err
}

func (c *Client) loginClient(port logins.Port) logins.Client {
	client := logins.Client{
		Endpoint:         logins.Endpoint{Port: port, Address: logins.ClientAddress(c.conn.Peer.Addr(), c.conn.Local.Addr())},
		CertificateLogin: c.config.CertificateLogin,
	}
	if c.conn.Secure() {
		client.TLS = new(c.conn.TLS())
	}
	return client
}

// Login returns the holder of the connection's identity.
func (c *Client) Login() *logins.Session { return &c.login }

// LogIn gives the connection an identity. If its token expires before a renewal, LogIn logs that and calls end.
func (c *Client) LogIn(id logins.Identity, end func()) {
	c.login.Begin(id, func() {
		c.log.Info("connection closed, because its token has expired", "user", id.Name)
		end()
	})
}

// User returns the name of the user that has logged in, or "". Any goroutine may call it.
func (c *Client) User() string { return c.login.Identity().Name }

// DelayRefusal holds the answer to a failed login back until FailedLoginDelay after its arrival. That slows
// down guessing, and hides how long the check took. It keeps reading, so that a client that disconnects
// frees its place among the unfinished logins at once. It reports whether the client is still there.
func (c *Client) DelayRefusal(arrived time.Time) bool {
	c.broker.admission.Refuse(c.ticket)
	return socket.TimedOut(c.frames.Discard(arrived.Add(c.config.FailedLoginDelay)))
}

// Enter counts the connection in a virtual host. The error is ErrVHostAccess or admission.ErrQuota.
func (c *Client) Enter(vhost string) (err error) {
	b := c.broker
	user := c.User()
	if !c.mayEnter(vhost) {
		return fmt.Errorf("%w: user %q, virtual host %q", ErrVHostAccess, user, vhost)
	}
	remote := func() admission.QuotaCounts { return b.router.RemoteCounts(&c.waiter, user, vhost) }
	if c.quota, err = b.quotas.Connect(b.directory.View(), user, vhost, remote); err != nil {
		return err
	}
	c.vhost = vhost
	c.streams.vhost = vhost
	return nil
}

// Open ends the handshake after Enter, and shows the connection to operators. A heartbeat of 0 turns heartbeats off.
// Call Open before answering the client, so that a connected client is always listed. Check MayStay afterwards: a
// change of permissions closes only open connections, so one that came just before has missed this connection.
func (c *Client) Open(frameMax uint32, heartbeat time.Duration) {
	c.account.SetTenant(c.User(), c.vhost)
	c.frames.ReserveLargeFrames(&c.waiter)
	c.frames.SetLimit(frameMax)
	c.frames.Until = time.Time{}
	c.frames.IdleTimeout = heartbeat*2 + heartbeat/2
	c.frames.FrameTimeout = cmp.Or(2*heartbeat, c.config.PartialFrameTimeout)
	c.opened.Store(true)
	c.broker.admission.Opened(c.ticket)
	c.log.Debug("connection opened", "user", c.User(), "vhost", c.vhost)
}

// Unlist hides a connection that is about to end from operators. Any goroutine may call it.
func (c *Client) Unlist() { c.opened.Store(false) }

// Leave undoes Enter and Open, if they happened. Call it once.
func (c *Client) Leave() {
	c.Unlist()
	if c.quota != nil {
		c.quota.Close()
	}
}

// VHost returns the virtual host that the client has entered.
func (c *Client) VHost() string { return c.vhost }

// Quota returns the connection's entry in the limits of its user.
func (c *Client) Quota() *admission.QuotaUse { return c.quota }

// ServerProperties returns what the broker says about itself.
func (c *Client) ServerProperties() wire.Properties { return c.broker.properties }

// protocolVersion is the RabbitMQ version that the broker announces. Clients derive from it which
// features they may use. 4.3.0 added ResolveOffsetSpec and the statistic committed_offset.
const protocolVersion = "4.3.0"

// serverProperties has the same six keys as RabbitMQ. Clients read only the version.
func serverProperties(config Config) wire.Properties {
	return wire.PropertiesOf(
		"cluster_name", config.ClusterName,
		"copyright", "Copyright (c) The Millrace Authors",
		"information", "Licensed under the Apache License 2.0",
		"platform", "Millrace "+config.ReleaseVersion+", "+runtime.Version(),
		"product", "Millrace",
		"version", protocolVersion,
	)
}
