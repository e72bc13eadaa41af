package stream

import (
	"crypto/tls"
	"net"
	"sync/atomic"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/wire"
)

// Port is what the stream connections of one node share, with and without TLS.
type Port struct {
	broker        *broker.Broker
	groups        *groups
	stats         counters
	endedScans    endedScans
	sentAway      redirectedStreams
	largeMetadata chan struct{} // holds a token while a large Metadata request is handled
	sharedBytes   atomic.Int64  // memory kept for chunks that clients get in pieces; see sharedPart
	plain, secure atomic.Int64  // the TCP port of the first listener of each kind
}

// NewPort returns the stream port of a broker. It ends when the broker closes.
func NewPort(b *broker.Broker) *Port {
	groups := newGroups(b.Directory(), b.Config().NodeName, b.Config().GroupPatience)
	b.SetGroupHooks(broker.GroupHooks{Changed: groups.changed, PostponeZero: groups.postponeZero, AwaitLeaves: groups.awaitLeaves})
	b.Go(groups.watch)
	return &Port{broker: b, groups: groups, largeMetadata: make(chan struct{}, 1)}
}

// Serve is broker.Broker.Serve for the stream protocol. It notes the listener's port, which clients are told.
func (p *Port) Serve(listener net.Listener, settings *tls.Config) error {
	port := &p.plain
	if settings != nil {
		port = &p.secure
	}
	if tcp, ok := listener.Addr().(*net.TCPAddr); ok {
		port.CompareAndSwap(0, int64(tcp.Port))
	}
	return p.broker.Serve(listener, settings, func(c *broker.Client) broker.Session { return newSession(p, c) })
}

// sessions returns those of the open connections.
func (p *Port) sessions() (list []*session) {
	for _, open := range p.broker.Sessions() {
		if s, isStream := open.(*session); isStream {
			list = append(list, s)
		}
	}
	return list
}

// Stats are the counters that only this port has, since the start.
type Stats struct {
	Unanswered uint64                       // connections whose single active consumer did not answer in time
	Errors     map[wire.ResponseCode]uint64 // the answers of each response code but ok
}

// Stats returns the current stats.
func (p *Port) Stats() Stats {
	s := Stats{Unanswered: p.stats.unanswered.Load(), Errors: map[wire.ResponseCode]uint64{}}
	for code := range p.stats.answers {
		if n := p.stats.answers[code].Load(); n > 0 {
			s.Errors[wire.ResponseCode(code)] = n
		}
	}
	return s
}

// counters are the live values behind Stats.
type counters struct {
	unanswered atomic.Uint64
	answers    [wire.CodeSaslCannotChangeUsername + 1]atomic.Uint64
}

// count counts an answer other than "ok".
func (c *counters) count(code wire.ResponseCode) {
	if code != wire.CodeOK && int(code) < len(c.answers) {
		c.answers[code].Add(1)
	}
}
