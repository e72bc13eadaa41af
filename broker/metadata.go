package broker

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"net"
	"strconv"
	"time"

	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// largeMetadataBytes is the size above which a node handles Metadata requests one at a time. Each
// needs about ten times its size in memory. Normal clients ask only for the streams that they use.
const largeMetadataBytes = 64 << 10

// limitLarge makes large requests wait for each other before they are decoded.
func limitLarge(run handler) handler {
	return func(s *session, payload []byte) error {
		if len(payload) > largeMetadataBytes {
			select {
			case s.broker.largeMetadata <- struct{}{}:
				defer func() { <-s.broker.largeMetadata }()
			case <-s.waiter.Stopping:
				return wait.ErrStopping
			case <-s.waiter.Closed:
				return wait.ErrClosed
			}
		}
		return run(s, payload)
	}
}

// metadata answers where streams are. During an election it delays the answer for a moment: clients
// handle "no leader" badly, and would connect in vain to a leader that is gone.
func (s *session) metadata(q *wire.Metadata) error {
	s.awaitElections(q.Streams.All())
	view := s.broker.directory.View()
	nodes := &brokerList{broker: s.broker, conn: s.conn, numbers: map[string]uint16{}, locator: s.handshake.isLocator()}
	missing := codeOf(s.broker.router.Missing())
	seen := map[string]struct{}{}
	streams := wire.StreamsMetadataFrom(func(yield func(wire.StreamMetadata) bool) {
		for name := range q.Streams.All() {
			if _, again := seen[name]; again {
				continue
			}
			seen[name] = struct{}{}
			m := wire.StreamMetadata{Stream: name, Code: wire.CodeOK, Leader: wire.NoLeader}
			if code := s.metadataRefusal(name); code != wire.CodeOK {
				m.Code = code
			} else if stream, ok := view.Stream(s.access.vhost, name); ok {
				nodes.locate(&m, view, stream)
			} else {
				m.Code = missing
			}
			if !yield(m) {
				return
			}
		}
	})
	s.out.answer(&wire.MetadataResponse{Correlation: q.Correlation, Brokers: wire.BrokersOf(nodes.brokers...), Streams: streams})
	return nil
}

// metadataRefusal returns OK if the user may learn where a stream is. A refusal does not tell whether it exists.
func (s *session) metadataRefusal(stream string) wire.ResponseCode {
	switch {
	case s.access.maySee(stream):
		return wire.CodeOK
	case !s.handshake.library.needsMetadata:
		return wire.CodeAccessRefused
	case s.access.may(catalog.Configure, stream): // it may check before it creates, and Create would tell too
		return wire.CodeOK
	}
	s.Warn(errNoMetadata, "stream", stream)
	return wire.CodeStreamNotAvailable
}

var errNoMetadata = errors.New("the user has no permission for a stream, which its client reports as not available")

// awaitElections waits until none of the streams expects a leader, at most for MetadataWait.
func (c *Client) awaitElections(names iter.Seq[string]) {
	timeout := time.After(c.config.MetadataWait)
	for {
		changed := c.broker.catalogChanged.Next()
		view := c.broker.directory.View()
		electing := map[string]bool{}
		for name := range names {
			if stream, ok := view.Stream(c.access.vhost, name); ok && c.broker.expectsLeader(stream) {
				electing[stream.Name] = true
			}
		}
		if len(electing) == 0 {
			return
		}
		if _, err := wait.For(&c.waiter, changed, timeout); err != nil {
			return
		}
		names = maps.Keys(electing)
	}
}

// expectsLeader reports whether a stream is about to get a leader. Either it has none, or the leader's node
// is down and a majority of the voters is up. A node that is cut off from the majority would not hear of it.
func (b *Broker) expectsLeader(stream *catalog.Stream) bool {
	if b.service(stream).CutOff {
		return false
	}
	return !stream.Led() || !b.directory.Up(string(stream.Leader.Node)) && isMajority(stream, b.directory.Up)
}

// brokerList numbers the nodes that one Metadata answer mentions.
type brokerList struct {
	broker  *Broker
	conn    *socket.Conn
	locator bool              // the client uses this connection only to find streams
	numbers map[string]uint16 // by endpoint
	brokers []wire.Broker
}

// locate fills in the leader and the other replicas of a stream.
func (l *brokerList) locate(m *wire.StreamMetadata, view *catalog.State, stream *catalog.Stream) {
	cutOff := l.broker.service(stream).CutOff
	if cutOff && l.locator {
		l.pointElsewhere(m, view, stream)
		return
	}
	for _, replica := range stream.Replicas {
		node := string(replica.Node)
		leads := replica.Node == stream.Leader.Node && !cutOff
		member, ok := view.Node(replica.Node)
		if !ok || !leads && (!replica.Voter || member.Draining || !l.broker.directory.Up(node)) {
			continue // the replica is unreachable, about to go, or still catching up
		}
		if leads && Drained(view, stream) || !leads && !cutOff && l.broker.Obstacles().behind(node, stream) {
			continue
		}
		reference, ok := l.reference(member)
		switch {
		case !ok && leads: // it lacks this kind of port, such as TLS, so this node forwards
			l.pointHere(m, view)
		case !ok:
		case leads:
			m.Leader = reference
		default:
			m.Replicas = append(m.Replicas, reference)
		}
	}
}

// pointHere names this node as the leader, because any node forwards. That reveals nothing about a stream, not even whether it exists.
func (l *brokerList) pointHere(m *wire.StreamMetadata, view *catalog.State) {
	for member := range view.Nodes() {
		if string(member.ID) == l.broker.config.NodeName {
			m.Leader, _ = l.reference(member) // this node always has an endpoint
		}
	}
}

// pointElsewhere answers a locator (a library's connection for metadata queries) on a node that is
// cut off from the majority.
//
// A locator would ask here for ever if it got no leader. Closing it does not help, because the official
// Go client always returns to its first address. That client also reads no stream without a leader.
// So the answer names the node of another replica, at random. If that node is with the majority, it
// forwards publishers to the real leader. Consumers are sent here, since this may be the last living
// node, unless this node has just sent consumers away.
func (l *brokerList) pointElsewhere(m *wire.StreamMetadata, view *catalog.State, stream *catalog.Stream) {
	var here, others []uint16
	for _, replica := range stream.Replicas {
		member, ok := view.Node(replica.Node)
		if !ok {
			continue
		}
		switch reference, ok := l.reference(member); {
		case !ok:
		case string(replica.Node) == l.broker.config.NodeName:
			here = append(here, reference)
		default:
			others = append(others, reference)
		}
	}
	if len(others) == 0 {
		others = here
		here = nil
	}
	if len(others) == 0 {
		return
	}
	rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	m.Leader = others[0]
	m.Replicas = here
	if here == nil || l.broker.sentAway.has(stream.Incarnation) {
		m.Replicas = others[1:]
	}
}

// reference returns the number of a node that clients can connect to. Nodes with the same endpoint
// share a number.
func (l *brokerList) reference(member *catalog.Node) (uint16, bool) {
	host, port, ok := l.broker.endpoint(member, l.conn)
	if !ok {
		return 0, false
	}
	key := fmt.Sprintf("%s:%d", host, port)
	if number, known := l.numbers[key]; known {
		return number, true
	}
	number := uint16(len(l.brokers))
	l.numbers[key] = number
	l.brokers = append(l.brokers, wire.Broker{Reference: number, Host: host, Port: uint32(port)})
	return number, true
}

// endpoint returns the address at which clients reach a node, or false if it has none.
func (b *Broker) endpoint(member *catalog.Node, conn *socket.Conn) (host string, port int, ok bool) {
	if string(member.ID) == b.config.NodeName {
		host, port = b.advertised(conn)
		return host, port, true
	}
	address := member.Endpoints.Stream
	if conn.Secure() {
		address = member.Endpoints.StreamTLS
	}
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, false
	}
	port, err = strconv.Atoi(text)
	return host, port, err == nil
}

// advertised returns this node's address for a connection. Open and Metadata must give the same one.
func (b *Broker) advertised(conn *socket.Conn) (host string, port int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if conn.Secure() {
		return cmp.Or(b.config.AdvertisedTLSHost, b.config.AdvertisedHost), cmp.Or(b.config.AdvertisedTLSPort, b.portTLS)
	}
	return b.config.Container.advertised(conn, b.config.AdvertisedHost, cmp.Or(b.config.AdvertisedPort, b.port))
}
