package broker

import (
	"cmp"
	"crypto/tls"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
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

// Position says how far a subscription has come.
type Position struct {
	// ReadTo follows the last message that was sent, or that the filter has skipped.
	ReadTo chunk.Offset
	// Done is the first offset that the client may not have processed. A stream client acknowledges nothing, and
	// libraries grant credit whatever the handler does. So Done stays at such a client's first delivery,
	// unless the consumer is untracked.
	Done chunk.Offset
	// Scan is zero unless the filter has skipped the last message, and the node stores no offset for that.
	Scan tracking.Scan
}

// Connections lists the connections that are open now, sorted by name.
func (b *Broker) Connections() []Connection {
	sessions := b.Sessions()
	all := make([]Connection, 0, len(sessions))
	for c, s := range sessions {
		all = append(all, c.describe(s))
	}
	slices.SortFunc(all, func(x, y Connection) int { return cmp.Compare(x.Name, y.Name) })
	return all
}

// CloseConnection closes the named connection. It returns false if there is no such connection.
func (b *Broker) CloseConnection(name, reason string) bool {
	for c, s := range b.Sessions() {
		if c.name == name {
			b.config.Log.Info("connection closed by an operator", "connection", name, "reason", reason)
			s.Dismiss(reason)
			return true
		}
	}
	return false
}

// Sessions returns the sessions of the connections that are open now.
func (b *Broker) Sessions() map[*Client]Session {
	b.mu.Lock()
	defer b.mu.Unlock()
	open := maps.Clone(b.sessions)
	maps.DeleteFunc(open, func(c *Client, _ Session) bool { return !c.opened.Load() })
	return open
}

func (c *Client) describe(s Session) Connection {
	d := Connection{
		Name: c.name, Protocol: c.Protocol,
		User: c.User(), VHost: c.vhost, Connected: c.since, Blocked: c.waiter.Blocked.Load(),
	}
	if c.conn.Secure() {
		state := c.conn.TLS()
		d.TLS = tls.VersionName(state.Version) + " " + tls.CipherSuiteName(state.CipherSuite)
	}
	s.Describe(&d)
	return d
}
