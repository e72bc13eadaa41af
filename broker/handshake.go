package broker

import (
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/admission"
	"github.com/millrace/millrace/wire"
)

// protocolVersion is the RabbitMQ version that the broker announces. Clients derive from it which
// features they may use. 4.3.0 added ResolveOffsetSpec and the statistic committed_offset.
const protocolVersion = "4.3.0"

// handshake takes a connection from its first frame to Open, and keeps what was negotiated.
// Other goroutines may read it once opened is true; only the atomic fields change after that.
type handshake struct {
	session          *session
	state            state
	properties       map[string]string // what the client says about itself
	mechanism        string
	frameMax         uint32 // in force from Open on
	heartbeatSeconds uint32
	opened           atomic.Bool
	deliverV2        atomic.Bool // the client understands version 2 of Deliver
}

func (h *handshake) peerProperties(q *wire.PeerProperties) error {
	h.state, h.properties = identified, q.Properties.Map()
	h.session.out.answer(&wire.PeerPropertiesResponse{
		Correlation: q.Correlation, Code: wire.CodeOK, Properties: h.session.broker.properties,
	})
	return nil
}

// deletesNow reports whether the client wants no undelete for the streams that it deletes.
func (h *handshake) deletesNow() bool { return h.properties["millrace.delete"] == "now" }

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

func (h *handshake) saslHandshake(q *wire.SaslHandshake) error {
	h.state = authenticating
	h.session.out.answer(&wire.SaslHandshakeResponse{
		Correlation: q.Correlation, Code: wire.CodeOK, Mechanisms: wire.StringsOf(saslMechanisms(h.session.conn.Secure())...),
	})
	return nil
}

// saslAuthenticate logs the client in. On an open connection it renews the login.
func (h *handshake) saslAuthenticate(q *wire.SaslAuthenticate) error {
	s, arrived := h.session, time.Now()
	renewal := h.state == open
	if renewal && q.Mechanism != h.mechanism {
		return h.refuseLater(q, wire.CodeSaslCannotChangeMechanism, errSASLMechanism, arrived)
	}
	user, err := h.logIn(q)
	if !renewal {
		s.frames.Until = s.frames.Until.Add(time.Since(arrived)) // the check does not count against the client
	}
	switch {
	case errors.Is(err, errSASLMechanism), errors.Is(err, errSASLMalformed), errors.Is(err, admission.ErrLoopbackOnly):
		s.refuse(q, err)
		return answered{err}
	case errors.Is(err, admission.ErrLoginLate):
		return err // an answer would say that the password is wrong
	case err != nil:
		s.broker.stats.failedLogins.Add(1)
		return h.refuseLater(q, wire.CodeAuthenticationFailure, err, arrived)
	case renewal && user != s.access.user:
		return h.refuseLater(q, wire.CodeSaslCannotChangeUsername, errOtherUser, arrived)
	case renewal && !s.access.mayEnter(s.access.vhost):
		return h.refuseLater(q, wire.CodeVirtualHostAccessFailure, errVHostAccess, arrived)
	}
	s.respond(q.Key(), q.Correlation, wire.CodeOK)
	if renewal {
		s.recheckAccess()
		return nil
	}
	s.access.user, h.mechanism = user, q.Mechanism
	h.state = tuning
	s.out.answer(&wire.Tune{FrameMax: s.config.FrameMax, Heartbeat: s.config.heartbeatSeconds()})
	return nil
}

// logIn checks the client's password or certificate, and returns its user.
func (h *handshake) logIn(q *wire.SaslAuthenticate) (string, error) {
	b, conn := h.session.broker, h.session.conn
	origin := admission.Origin{Port: admission.StreamPort, Address: admission.ClientAddress(conn.Peer.Addr(), conn.Local.Addr())}
	if q.Mechanism != saslExternal || !conn.Secure() {
		user, password, err := parseSASL(q.Mechanism, q.Data)
		if err != nil {
			return "", err
		}
		return user, b.logins.Password(b.context, origin, user, password)
	}
	var names []string
	if chains := conn.TLS().VerifiedChains; len(chains) > 0 { // verified against tls.client_ca
		names = certifiedUsers(chains[0][0], b.config.CertificateLogin)
	}
	if len(names) == 0 {
		return "", errNoCertificate
	}
	user := names[0]
	for _, name := range slices.Backward(names) { // the first name that exists wins
		if _, exists := b.directory.View().User(name); exists {
			user = name
		}
	}
	return user, b.logins.Certified(origin, user)
}

// refuseLater answers a fixed time after the request arrived. This slows down guessing, and hides
// how long the check took.
func (h *handshake) refuseLater(q wire.Command, code wire.ResponseCode, cause error, arrived time.Time) error {
	h.session.broker.stats.count(code)
	return delayedRefusal{answer: wire.Refusal(q, code), cause: cause, until: arrived.Add(h.session.config.FailedLoginDelay)}
}

// tune takes the client's choice. The client may lower the frame limit but not raise it, and 0
// keeps ours. Heartbeats start at once.
func (h *handshake) tune(q *wire.Tune) error {
	h.state, h.frameMax, h.heartbeatSeconds = tuned, min(q.FrameMax, h.session.config.FrameMax), q.Heartbeat
	h.session.conn.Acknowledge() // Tune has no answer
	h.session.out.setHeartbeat(h.heartbeatInterval() / 2)
	return nil
}

// heartbeatInterval is 0 without heartbeats. It is capped so that multiples of it don't overflow.
func (h *handshake) heartbeatInterval() time.Duration {
	return min(time.Duration(h.heartbeatSeconds)*time.Second, 24*time.Hour)
}

func (h *handshake) open(q *wire.Open) (err error) {
	s, b := h.session, h.session.broker
	arrived, user, vhost := time.Now(), s.access.user, q.VirtualHost
	if !s.access.mayEnter(vhost) {
		return h.refuseLater(q, wire.CodeVirtualHostAccessFailure, fmt.Errorf("%w: user %q, virtual host %q", errVHostAccess, user, vhost), arrived)
	}
	remote := func() admission.QuotaCounts { return b.router.RemoteCounts(&s.waiter, user, vhost) }
	if s.quota, err = b.quotas.Connect(b.directory.View(), user, vhost, remote); err != nil {
		s.refuse(q, err)
		return answered{err}
	}
	h.state, h.frameMax, s.access.vhost = open, cmp.Or(h.frameMax, s.config.FrameMax), vhost
	interval := h.heartbeatInterval()
	s.frames.SetLimit(h.frameMax)
	s.frames.Until = time.Time{}
	s.frames.IdleTimeout = interval*2 + interval/2
	s.frames.FrameTimeout = cmp.Or(2*interval, s.config.PartialFrameTimeout)

	host, port := b.advertised(s.conn.Secure())
	s.out.answer(&wire.OpenResponse{
		Correlation: q.Correlation, Code: wire.CodeOK,
		Properties: wire.PropertiesOf("advertised_host", host, "advertised_port", strconv.Itoa(port)),
	})
	h.opened.Store(true)
	b.admission.Opened(s.ticket)
	b.stats.opened.Add(1)
	b.config.Log.Debug("connection opened", "connection", s.name, "user", user, "vhost", vhost)
	s.recheckUnless(s.access.mayEnter(vhost))
	return nil
}

// exchangeCommandVersions switches to version 2 of Deliver if the client understands it. The switch
// is permanent, and applies to existing subscriptions too.
func (h *handshake) exchangeCommandVersions(q *wire.ExchangeCommandVersions) error {
	for version := range q.Versions.All() {
		if version.Key == wire.KeyDeliver && version.Max >= 2 {
			h.deliverV2.Store(true)
		}
	}
	h.session.out.answer(&wire.ExchangeCommandVersionsResponse{
		Correlation: q.Correlation, Code: wire.CodeOK, Versions: wire.ServerVersions,
	})
	return nil
}
