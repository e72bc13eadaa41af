package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/admin/router"
	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/tracking"
)

// Connection is one client of the stream port.
type Connection struct {
	Name             string            `json:"name"` // "client address -> node address", as in RabbitMQ
	Node             string            `json:"node"`
	Protocol         string            `json:"protocol"` // stream, amqp or kafka
	User             string            `json:"user"`
	VHost            string            `json:"vhost"`
	Mechanism        string            `json:"mechanism"`     // of the login
	TLS              string            `json:"tls,omitempty"` // version and cipher; absent on the plain port
	Connected        time.Time         `json:"connected"`
	Channels         int               `json:"channels,omitempty"` // of AMQP
	Publishers       int               `json:"publishers"`
	Subscriptions    int               `json:"subscriptions"`
	Properties       map[string]string `json:"client_properties"`
	FrameMax         uint32            `json:"frame_max"`
	HeartbeatSeconds int               `json:"heartbeat_seconds"`
	Blocked          bool              `json:"blocked"` // backpressure: a limit or an alarm keeps the node from reading it
}

// AtStream identifies a publisher or a consumer.
type AtStream struct {
	Stream          string `json:"stream"`
	VHost           string `json:"vhost"`
	Reference       string `json:"reference,omitempty"`
	ReferenceBase64 []byte `json:"reference_base64,omitempty"` // set if the name is not UTF-8
	Node            string `json:"node"`
	Connection      string `json:"connection"`
	Protocol        string `json:"protocol"` // of its connection
	User            string `json:"user"`
	ID              int    `json:"id"` // within its connection
}

// Publisher counts messages since it was declared. A sub-batch counts as one message.
type Publisher struct {
	AtStream
	Published uint64 `json:"published"`
	Confirmed uint64 `json:"confirmed"`
	Refused   uint64 `json:"refused"`
}

// Consumer is one subscription. A member of a Kafka group has one for each partition of its topics, apart from the
// subscriptions without a name that its fetches make. Its Connection is its member id.
type Consumer struct {
	AtStream
	Offset   *uint64 `json:"offset,omitempty"` // of the last message sent; nil before the first
	Lag      *uint64 `json:"lag_messages,omitempty"`
	Consumed uint64  `json:"consumed"` // messages sent
	Credit   int     `json:"credit"`   // in chunks, or with AMQP in messages
	// Filter has the filter values, up to 256 bytes. Consumed counts their matches, and Skipped the other messages.
	Filter  string `json:"filter,omitempty"`
	Skipped uint64 `json:"skipped,omitempty"`
	// ImpliedReference is set for a subscription without a name, if its connection uses one stored offset of the stream.
	ImpliedReference string `json:"implied_reference,omitempty"`
	// Source is the node whose replica it reads. It is empty while its node looks for one.
	Source string `json:"source,omitempty"`
	// Only AMQP consumers have these. Their reference is the consumer tag.
	Channel       int     `json:"channel,omitempty"`
	Prefetch      int     `json:"prefetch,omitempty"`
	OldestUnacked *uint64 `json:"oldest_unacked_offset,omitempty"`
	// Only single active consumers have these. Activity is single_active or waiting, and Why
	// has the reason.
	Activity string `json:"activity,omitempty"`
	Why      string `json:"why,omitempty"`
	// Properties are those of the Subscribe command, without filter values.
	Properties map[string]string `json:"properties,omitempty"`
}

// Clients lists the clients of all nodes and closes their connections.
type Clients struct {
	broker *broker.Broker
	peers  *Peers
	local  *LocalReplicas
}

const connectionsPath, publishersPath, consumersPath = "/api/v1/connections", "/api/v1/publishers", "/api/v1/consumers"

func (c *Clients) routes() []Route {
	return []Route{
		{"GET", connectionsPath, Tenant, here, func(r *Request) (any, error) { return c.Connections(r) }},
		{"GET", publishersPath, Tenant, here, func(r *Request) (any, error) { return c.Publishers(r) }},
		{"GET", consumersPath, Tenant, here, func(r *Request) (any, error) { return c.Consumers(r) }},
		{"DELETE", connectionsPath + "/{name}", Tenant, here, c.Close},
	}
}

// reserve reserves the memory for a list of clients. It assumes that each node has as many clients as this one.
// more counts further entries.
func (c *Clients) reserve(r *Request, more int) error {
	own := c.broker.Stats()
	return r.Reserve((int(own.Connections+own.Publishers+own.Consumers)*r.View.NodeCount() + more) * ClientBytes)
}

// Connections lists the connections that the user may see, by node and name.
func (c *Clients) Connections(r *Request) (Across[Connection], error) {
	if err := c.reserve(r, 0); err != nil {
		return Across[Connection]{}, err
	}
	var own []Connection
	for _, conn := range c.broker.Connections() {
		own = append(own, Connection{
			Name: conn.Name, Node: c.peers.self, User: conn.User, VHost: conn.VHost, Mechanism: conn.Mechanism, TLS: conn.TLS,
			Protocol: conn.Protocol, Channels: conn.Channels,
			Connected: conn.Connected, Publishers: len(conn.Publishers), Subscriptions: len(conn.Consumers), Properties: conn.Properties,
			FrameMax: conn.FrameMax, HeartbeatSeconds: int(conn.Heartbeat.Seconds()), Blocked: conn.Blocked,
		})
	}
	all, err := AskAll(c.peers, r, connectionsPath, own)
	all.Items = slices.DeleteFunc(all.Items, func(conn Connection) bool { return !r.SeesAll && conn.User != r.User })
	slices.SortFunc(all.Items, func(a, b Connection) int { return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Name, b.Name)) })
	return all, err
}

// Publishers lists the publishers that the user may see, by stream and publisher name.
func (c *Clients) Publishers(r *Request) (Across[Publisher], error) {
	if err := c.reserve(r, 0); err != nil {
		return Across[Publisher]{}, err
	}
	var own []Publisher
	for _, conn := range c.broker.Connections() {
		for _, p := range conn.Publishers {
			own = append(own, Publisher{c.identify(&conn, p.ID, p.Stream, p.PublisherName), p.Published, p.Confirmed, p.Errored})
		}
	}
	all, err := AskAll(c.peers, r, publishersPath, own)
	all.Items = arrangeAtStreams(r, all.Items)
	return all, err
}

// Consumers lists the consumers that the user may see, by stream and reference.
func (c *Clients) Consumers(r *Request) (Across[Consumer], error) {
	if err := c.reserve(r, kafkaConsumerCount(r)); err != nil {
		return Across[Consumer]{}, err
	}
	vhost := r.Query("vhost")
	stream := r.Query("stream")
	narrowed := r.fromPeer && stream != "" // for a guard
	var own []Consumer
	for _, conn := range c.broker.Connections() {
		for _, s := range conn.Consumers {
			if narrowed && (conn.VHost != vhost || s.Stream != stream) {
				continue
			}
			out := Consumer{
				AtStream: c.identify(&conn, s.SubscriptionID, s.Stream, s.Properties["name"]),
				Consumed: s.Consumed, Credit: s.Credits, Activity: when(s.Activity != "up", s.Activity), Properties: s.Properties,
				Channel: s.Channel, Prefetch: s.Prefetch, Source: s.Source, Filter: s.Filter, Skipped: s.Skipped, OldestUnacked: s.OldestUnacked,
			}
			out.ImpliedReference = when(out.Reference == "", s.ConsumerName)
			if s.Offset >= 0 {
				out.Offset = new(uint64(s.Offset))
			}
			if s.Position != nil {
				lag := uint64(s.Lag)
				out.Lag = new(lag - min(lag, c.expired(r.View, conn.VHost, &s)))
			}
			own = append(own, out)
		}
	}
	all, err := AskAll(c.peers, r, consumersPath, own)
	if err == nil && (narrowed || !r.fromPeer) { // the asked node lists them once for the whole cluster
		all.Items = append(all.Items, kafkaConsumers(r, func(g *catalog.Group) bool { return !narrowed || g.VHost == vhost && g.Stream == stream })...)
	}
	all.Items = arrangeAtStreams(r, all.Items)
	explainActivity(r, all.Items)
	return all, err
}

// expired counts the deleted messages that a subscription has not reached. Only a node with a replica knows of them.
func (c *Clients) expired(view *catalog.State, vhost string, s *broker.Consumer) uint64 {
	if stream, ok := view.Stream(vhost, s.Stream); ok {
		if replica, ok := c.local.Running.Replica(stream.Incarnation); ok {
			return tracking.Expired(s.Position.ReadTo, replica.First(), stream.Gaps)
		}
	}
	return 0
}

func (c *Clients) identify(conn *broker.Connection, id int, stream, reference string) AtStream {
	return AtStream{
		Stream: stream, VHost: conn.VHost, Reference: reference, ReferenceBase64: rawBytes(reference),
		Node: c.peers.self, Connection: conn.Name, Protocol: conn.Protocol, User: conn.User, ID: id,
	}
}

func (a AtStream) identity() AtStream { return a }

// arrangeAtStreams filters and sorts publishers or consumers.
func arrangeAtStreams[T interface{ identity() AtStream }](r *Request, list []T) []T {
	list = slices.DeleteFunc(list, func(x T) bool { return !r.SeesAll && x.identity().User != r.User })
	slices.SortFunc(list, func(x, y T) int {
		a := x.identity()
		b := y.identity()
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Reference, b.Reference),
			cmp.Compare(a.Node, b.Node), cmp.Compare(a.Connection, b.Connection), cmp.Compare(a.ID, b.ID))
	})
	return list
}

// Close is the Handler that closes the connection {name} on whichever node has it. Clients
// in different networks can have the same name; ?node= then selects one.
func (c *Clients) Close(r *Request) (any, error) {
	name := r.PathValue("name")
	switch node, err := c.locate(r, name); {
	case err != nil:
		return nil, err
	case node != c.peers.self:
		return c.peers.forward(r, node, connectionsPath+"/"+router.Escape(name), changeTimeout)
	case !c.broker.CloseConnection(name, "closed by "+r.User):
		return nil, fmt.Errorf("%w: %q", ErrNoConnection, name)
	}
	if !r.fromPeer || r.URL.RawQuery != oneOfMany {
		r.Record(catalog.AuditEntry{Class: catalog.RoutineEvent, Action: "closed the connection", Name: name, Details: "on " + c.peers.self})
	}
	return nil, nil
}

// locate finds the node of a connection that the user may close. Only administrators may
// close other users' connections.
func (c *Clients) locate(r *Request, name string) (string, error) {
	if r.fromPeer {
		return c.peers.self, nil
	}
	all, err := c.Connections(r)
	if err != nil {
		return "", err
	}
	var nodes []string
	for _, conn := range all.Items {
		if conn.Name != name {
			continue
		}
		if conn.User != r.User && !r.IsAdministrator {
			return "", fmt.Errorf("%w: %q is a connection of another user", ErrNotAllowed, name)
		}
		nodes = append(nodes, conn.Node)
	}
	switch {
	case len(nodes) > 1:
		return "", fmt.Errorf("%w: %q is one on each of %s", errManyConnections, name, strings.Join(nodes, ", "))
	case len(nodes) == 0 && len(all.Unknown) > 0:
		return "", fmt.Errorf("%w: %s; the others have no connection %q", ErrSilent, strings.Join(all.Unknown, "; "), name)
	case len(nodes) == 0:
		return "", fmt.Errorf("%w: %q", ErrNoConnection, name)
	}
	return nodes[0], nil
}
