package stream

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/wire"
)

// handshake is how far a connection has come on its way to Open, and what was negotiated.
// Other goroutines may read it once the connection is open; only the atomic field changes after that.
type handshake struct {
	state            state
	properties       map[string]string // what the client says about itself
	library          library
	extended         bool // both sides know wire.PropertyExtensions
	mechanism        string
	frameMax         uint32 // bounds the node's answers from Open on
	heartbeatSeconds uint32
	deliverV2        atomic.Bool // the client understands version 2 of Deliver
	unshared         atomic.Bool // the client needs each sub-batch in a chunk of its own
}

func (s *session) peerProperties(q *wire.PeerProperties) error {
	s.handshake.state = identified
	s.handshake.properties = q.Properties.Map()
	s.handshake.library = libraries[s.handshake.properties["platform"]]
	s.handshake.unshared.Store(s.handshake.library.oneSubBatch)
	s.handshake.extended = s.handshake.properties[wire.PropertyExtensions] == "true"
	properties := s.ServerProperties()
	if s.handshake.extended {
		all := properties.Map()
		all[wire.PropertyExtensions] = "true"
		all[wire.PropertyExpressions] = "true"
		all[wire.PropertyClaims] = "true"
		properties = wire.PropertiesFrom(all)
	}
	s.out.answer(&wire.PeerPropertiesResponse{Correlation: q.Correlation, Code: wire.CodeOK, Properties: properties})
	return nil
}

// isLocator reports whether a library keeps this connection to ask where its publishers and consumers
// should connect. The official libraries say so in the connection's name.
func (h *handshake) isLocator() bool {
	return strings.Contains(h.properties["connection_name"], "-locator")
}

// deletesNow reports whether the client wants no undelete for the streams that it deletes.
func (h *handshake) deletesNow() bool { return h.properties["millrace.delete"] == "now" }

func (s *session) saslHandshake(q *wire.SaslHandshake) error {
	s.handshake.state = authenticating
	s.out.answer(&wire.SaslHandshakeResponse{
		Correlation: q.Correlation, Code: wire.CodeOK, Mechanisms: wire.StringsOf(logins.Mechanisms(s.Conn().Secure())...),
	})
	return nil
}

// saslAuthenticate logs the client in. On an open connection it renews the login.
func (s *session) saslAuthenticate(q *wire.SaslAuthenticate) error {
	h := &s.handshake
	arrived := time.Now()
	renewal := h.state == open
	if renewal && q.Mechanism != h.mechanism {
		return s.refuseLater(q, wire.CodeSaslCannotChangeMechanism, logins.ErrMechanism, arrived)
	}
	id, err := s.Authenticate(logins.StreamPort, q.Mechanism, q.Data)
	switch {
	case logins.IsUnrelatedToPassword(err):
		s.refuse(q, err)
		return closeAfterAnswers{err}
	case errors.Is(err, logins.ErrLate):
		return err // an answer would say that the password is wrong
	case err != nil:
		return s.refuseLater(q, wire.CodeAuthenticationFailure, err, arrived)
	case renewal:
		return s.renew(q, id, arrived)
	}
	s.respond(q.Key(), q.Correlation, wire.CodeOK)
	s.LogIn(id, s.Kill)
	h.state = tuning
	h.mechanism = q.Mechanism
	h.frameMax = proposedFrameMax(s.config) // applies if the client sends Open without answering Tune
	s.out.answer(&wire.Tune{FrameMax: h.frameMax, Heartbeat: uint32(max(s.config.Heartbeat, 0) / time.Second)})
	return nil
}

// renew gives an open connection the rights of a new login. A new token may allow less.
func (s *session) renew(q *wire.SaslAuthenticate, id logins.Identity, arrived time.Time) error {
	if err := s.Login().Renew(id); err != nil {
		return s.refuseLater(q, wire.CodeSaslCannotChangeUsername, err, arrived)
	}
	if !s.MayStay() {
		return s.refuseLater(q, wire.CodeVirtualHostAccessFailure, broker.ErrVHostAccess, arrived)
	}
	s.respond(q.Key(), q.Correlation, wire.CodeOK)
	s.offsets.forget()
	s.RecheckAccess()
	return nil
}

// refuseLater returns an error that makes the session send a refusal a fixed time after the request arrived. The
// delay slows down password guessing, and hides how long the check took.
func (s *session) refuseLater(q wire.Command, code wire.ResponseCode, cause error, arrived time.Time) error {
	s.port.stats.count(code)
	return delayedRefusal{answer: wire.Refusal(q, code), cause: cause, since: arrived}
}

// tune takes the client's choice. Heartbeats start at once.
func (s *session) tune(q *wire.Tune) error {
	h := &s.handshake
	h.state = tuned
	h.heartbeatSeconds = q.Heartbeat
	h.frameMax = min(q.FrameMax, proposedFrameMax(s.config)) // a client can lower the proposal, but not raise it
	if q.FrameMax == 0 {
		h.frameMax, _ = s.frameLimit()
	}
	s.Conn().Acknowledge() // Tune has no answer
	s.out.setHeartbeat(h.heartbeatInterval() / 2)
	return nil
}

// proposedFrameMax is what Tune proposes.
func proposedFrameMax(config *broker.Config) uint32 {
	return cmp.Or(config.FrameMax, wire.FrameMaxDefault)
}

// frameLimit returns the largest frame that a client may send, and names what sets it. It ignores the
// agreed size, because rstream 1.0.1 exceeds that and does not notice a refusal.
func (s *session) frameLimit() (limit uint32, from string) {
	switch limit := uint32(s.MessageBytesMax()); {
	case s.config.FrameMax > 0:
		return s.config.FrameMax, "stream.frame_max"
	case limit < wire.FrameMaxCeiling:
		return limit, "from memory.limit, because stream.frame_max is not set"
	}
	return wire.FrameMaxCeiling, "the highest stream.frame_max"
}

// frameTooLarge adds the frame's size, the limit and its setting to err.
func (s *session) frameTooLarge(err error) error {
	limit, from := s.frameLimit()
	if s.handshake.state != open {
		limit = s.config.InitialFrameMax
		from = "stream.initial_frame_max"
	}
	return fmt.Errorf("%w: it has %d bytes, and the limit is %d (%s)", err, s.frames.NextSize(), limit, from)
}

// heartbeatInterval is 0 without heartbeats. It is capped so that multiples of it don't overflow.
func (h *handshake) heartbeatInterval() time.Duration {
	return min(time.Duration(h.heartbeatSeconds)*time.Second, 24*time.Hour)
}

func (s *session) open(q *wire.Open) error {
	h := &s.handshake
	arrived := time.Now()
	switch err := s.Enter(q.VirtualHost); {
	case errors.Is(err, broker.ErrVHostAccess):
		return s.refuseLater(q, wire.CodeVirtualHostAccessFailure, err, arrived)
	case err != nil:
		s.refuse(q, err)
		return closeAfterAnswers{err}
	}
	h.state = open
	limit, _ := s.frameLimit()
	s.Open(limit, h.heartbeatInterval())
	host, port := s.advertised()
	s.out.answer(&wire.OpenResponse{
		Correlation: q.Correlation, Code: wire.CodeOK,
		Properties: wire.PropertiesOf("advertised_host", host, "advertised_port", strconv.Itoa(port)),
	})
	s.recheckUnless(s.MayStay())
	return nil
}

// exchangeCommandVersions switches to version 2 of Deliver if the client understands it. The switch
// is permanent, and applies to existing subscriptions too.
func (s *session) exchangeCommandVersions(q *wire.ExchangeCommandVersions) error {
	for version := range q.Versions.All() {
		if version.Key == wire.KeyDeliver && version.Max >= 2 {
			s.handshake.deliverV2.Store(true)
		}
	}
	s.out.answer(&wire.ExchangeCommandVersionsResponse{
		Correlation: q.Correlation, Code: wire.CodeOK, Versions: wire.ServerVersions,
	})
	return nil
}
