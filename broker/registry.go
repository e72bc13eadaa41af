package broker

import (
	"cmp"
	"crypto/tls"
	"maps"
	"slices"
	"time"
)

// Connection is an open connection, as operators see it.
type Connection struct {
	Name       string // peer -> local
	PeerHost   string
	PeerPort   int
	Host       string
	Port       int
	User       string
	VHost      string
	Mechanism  string
	TLS        string // version and cipher; "" on the plain port
	FrameMax   uint32
	Heartbeat  time.Duration
	Connected  time.Time
	Blocked    bool              // a limit or an alarm keeps the broker from reading
	Properties map[string]string // what the client told about itself
	Publishers []Publisher       // by id
	Consumers  []Consumer        // by subscription id
}

// Publisher is one of a connection's publishers. The counts are of entries.
type Publisher struct {
	ID                            uint8
	Stream                        string
	Reference                     string
	Published, Confirmed, Errored uint64
}

// Consumer is one of a connection's subscriptions.
type Consumer struct {
	SubscriptionID uint8
	Stream         string
	Credits        int
	Consumed       uint64 // records
	// Offset is the base offset of the last chunk sent plus its entries minus one, or -1 before
	// the first chunk. Lag is how far the last committed record is ahead of it.
	Offset     int64
	Lag        int64
	Properties map[string]string
	// Activity is up, or for a single active consumer single_active or waiting.
	Activity string
}

// Connections lists the connections that are open now, sorted by name.
func (b *Broker) Connections() []Connection {
	sessions := b.openSessions()
	all := make([]Connection, 0, len(sessions))
	for _, s := range sessions {
		all = append(all, s.describe())
	}
	slices.SortFunc(all, func(x, y Connection) int { return cmp.Compare(x.Name, y.Name) })
	return all
}

// CloseConnection closes the named connection's socket without sending Close.
// It returns false if there is no such connection.
func (b *Broker) CloseConnection(name, reason string) bool {
	for _, s := range b.openSessions() {
		if s.name == name {
			b.config.Log.Info("connection closed by an operator", "connection", name, "reason", reason)
			s.kill()
			return true
		}
	}
	return false
}

func (b *Broker) openSessions() []*session {
	b.mu.Lock()
	defer b.mu.Unlock()
	open := make([]*session, 0, len(b.sessions))
	for s := range b.sessions {
		if s.handshake.opened.Load() {
			open = append(open, s)
		}
	}
	return open
}

func (s *session) describe() Connection {
	c := Connection{
		Name:     s.name,
		PeerHost: s.conn.Peer.Addr().String(), PeerPort: int(s.conn.Peer.Port()),
		Host: s.conn.Local.Addr().String(), Port: int(s.conn.Local.Port()),
		User: s.access.user(), VHost: s.access.vhost, Mechanism: s.handshake.mechanism,
		FrameMax: s.handshake.frameMax, Heartbeat: time.Duration(s.handshake.heartbeatSeconds) * time.Second,
		Connected: s.since, Blocked: s.waiter.Blocked.Load(),
		Properties: maps.Clone(s.handshake.properties),
	}
	if s.conn.Secure() {
		state := s.conn.TLS()
		c.TLS = tls.VersionName(state.Version) + " " + tls.CipherSuiteName(state.CipherSuite)
	}
	c.Publishers, c.Consumers = s.uses.describe()
	return c
}

func (us *streamUses) describe() (publishers []Publisher, consumers []Consumer) {
	us.mu.Lock()
	defer us.mu.Unlock()
	for _, p := range us.publishers {
		publishers = append(publishers, Publisher{
			ID: p.id, Stream: p.use.stream.Name, Reference: p.reference,
			Published: p.published.Load(), Confirmed: p.confirmed.Load(), Errored: p.errored.Load(),
		})
	}
	for _, sub := range us.subscriptions {
		consumers = append(consumers, sub.describe())
	}
	slices.SortFunc(publishers, func(x, y Publisher) int { return cmp.Compare(x.ID, y.ID) })
	slices.SortFunc(consumers, func(x, y Consumer) int { return cmp.Compare(x.SubscriptionID, y.SubscriptionID) })
	return publishers, consumers
}

func (sub *subscription) describe() Consumer {
	_, next := sub.replica.Committed()
	c := Consumer{
		SubscriptionID: sub.id, Stream: sub.use.stream.Name,
		Credits: int(sub.creditsLeft.Load()), Consumed: sub.consumed.Load(),
		Offset: sub.last.Load(), Properties: sub.properties, Activity: sub.activity(),
	}
	if c.Offset >= 0 {
		c.Lag = max(0, int64(next)-1-c.Offset)
	}
	return c
}

func (sub *subscription) activity() string {
	switch {
	case sub.member == nil:
		return "up"
	case sub.member.isActive():
		return "single_active"
	}
	return "waiting"
}
