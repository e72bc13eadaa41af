package broker

import (
	"cmp"
	"crypto/tls"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// The protocols of a Connection.
const (
	ProtocolStream = catalog.StreamPort
	ProtocolAMQP   = catalog.AMQPPort
	ProtocolKafka  = catalog.KafkaPort
)

// Connection is an open connection, as operators see it.
type Connection struct {
	Name       string // peer -> local
	Protocol   string // ProtocolStream, ProtocolAMQP or ProtocolKafka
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
	Channels   int               // of AMQP
	Publishers []Publisher       // by id
	Consumers  []Consumer        // by subscription id
}

// Publisher is one of a connection's publishers. The counts are of entries, so a sub-batch counts as one.
type Publisher struct {
	ID                            int
	Stream                        string
	PublisherName                 string
	Published, Confirmed, Errored uint64
}

// Consumer is one of a connection's subscriptions.
type Consumer struct {
	SubscriptionID    int
	Stream            string
	Credits           int     // chunks, or with AMQP messages
	Channel, Prefetch int     // of AMQP
	Consumed          uint64  // records
	Filter            string  // its values, which may be abridged
	Skipped           uint64  // records that the filter has left out
	OldestUnacked     *uint64 // the offset of an AMQP consumer's oldest unsettled delivery
	// Offset is the base offset of the last chunk sent plus its entries minus one, or -1 before
	// the first chunk. Lag counts the committed records from Position.ReadTo on, including deleted ones.
	Offset       int64
	Lag          int64
	Position     *Position // nil for a waiting member, and while the start is unknown
	ConsumerName string    // the name under which it may store offsets
	Properties   map[string]string
	// Activity is up, or for a single active consumer single_active or waiting.
	Activity string
	// Source is the node whose replica it reads. It is empty while the node looks for one.
	Source string
}

// Connections lists the connections that are open now, sorted by name.
func (b *Broker) Connections() []Connection {
	sessions := b.openSessions()
	all := make([]Connection, 0, len(sessions))
	for c, s := range sessions {
		all = append(all, c.describe(s))
	}
	slices.SortFunc(all, func(x, y Connection) int { return cmp.Compare(x.Name, y.Name) })
	return all
}

// CloseConnection closes the named connection. It returns false if there is no such connection.
func (b *Broker) CloseConnection(name, reason string) bool {
	for c, s := range b.openSessions() {
		if c.name == name {
			b.config.Log.Info("connection closed by an operator", "connection", name, "reason", reason)
			s.Dismiss(reason)
			return true
		}
	}
	return false
}

func (b *Broker) openSessions() map[*Client]Session {
	b.mu.Lock()
	defer b.mu.Unlock()
	open := maps.Clone(b.sessions)
	maps.DeleteFunc(open, func(c *Client, _ Session) bool { return !c.opened.Load() })
	return open
}

func (c *Client) describe(s Session) Connection {
	d := Connection{
		Name:     c.name,
		PeerHost: c.conn.Peer.Addr().String(), PeerPort: int(c.conn.Peer.Port()),
		Host: c.conn.Local.Addr().String(), Port: int(c.conn.Local.Port()),
		User: c.access.user(), VHost: c.access.vhost, Connected: c.since, Blocked: c.waiter.Blocked.Load(),
	}
	if c.conn.Secure() {
		state := c.conn.TLS()
		d.TLS = tls.VersionName(state.Version) + " " + tls.CipherSuiteName(state.CipherSuite)
	}
	s.Describe(&d)
	return d
}

// Describe implements Session.
func (s *session) Describe(c *Connection) {
	h := &s.handshake
	c.Protocol = ProtocolStream
	c.Mechanism = h.mechanism
	c.Properties = maps.Clone(h.properties)
	c.FrameMax = h.frameMax
	c.Heartbeat = time.Duration(h.heartbeatSeconds) * time.Second
	c.Publishers, c.Consumers = s.uses.describe(!h.extended, s.broker.Untracked) // Millrace's client sends the name if it has one
}

// describe lists the table. With inferNames, a subscription without a name gets the one that the connection implies.
func (us *streamUses) describe(inferNames bool, untracked func(consumerName string) bool) (publishers []Publisher, consumers []Consumer) {
	var relays []*route.Relay
	us.mu.Lock()
	for _, p := range us.publishers {
		publishers = append(publishers, Publisher{
			ID: int(p.id), Stream: p.use.stream.Name, PublisherName: p.publisherName,
			Published: p.published.Load(), Confirmed: p.confirmed.Load(), Errored: p.errored.Load(),
		})
	}
	var implied map[chunk.Incarnation]string
	if inferNames && len(us.subscriptions) > 0 {
		implied = us.impliedNamesLocked()
	}
	for _, sub := range us.subscriptions {
		c := sub.describe()
		c.ConsumerName = cmp.Or(c.ConsumerName, implied[sub.use.stream.Incarnation])
		if c.Activity != "waiting" {
			c.Position = sub.progress.position(untracked(c.ConsumerName))
		}
		consumers = append(consumers, c)
		relays = append(relays, sub.relay)
	}
	us.mu.Unlock()
	for i, relay := range relays { // without the lock, because counting may wait for the disk
		if c := &consumers[i]; c.Position != nil {
			_, next := relay.Committed()
			c.Lag = int64(relay.Count(c.Position.ReadTo, next))
		}
	}
	slices.SortFunc(publishers, func(x, y Publisher) int { return cmp.Compare(x.ID, y.ID) })
	slices.SortFunc(consumers, func(x, y Consumer) int { return cmp.Compare(x.SubscriptionID, y.SubscriptionID) })
	return publishers, consumers
}

func (sub *subscription) describe() Consumer {
	return Consumer{
		SubscriptionID: int(sub.id), Stream: sub.use.stream.Name, ConsumerName: sub.properties[propertyName],
		Credits: int(sub.creditsLeft.Load()), Consumed: sub.consumed.Load(), Filter: sub.filter.String(), Skipped: sub.skipped.Load(),
		Offset: sub.last.Load(), Properties: sub.properties, Activity: sub.activity(), Source: sub.relay.Source(),
	}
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
