package stream

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"

	"github.com/millrace/millrace/broker"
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
			case s.port.largeMetadata <- struct{}{}:
				defer func() { <-s.port.largeMetadata }()
			case <-s.Waiter().Stopping:
				return wait.ErrStopping
			case <-s.Waiter().Closed:
				return wait.ErrClosed
			}
		}
		return run(s, payload)
	}
}

// metadata answers where streams are. During an election it delays the answer for a moment: clients
// handle "no leader" badly, and would connect in vain to a leader that is gone.
func (s *session) metadata(q *wire.Metadata) error {
	s.AwaitElections(q.Streams.All())
	view := s.view()
	nodes := &brokerList{client: s.client, sentAway: &s.port.sentAway, numbers: map[string]uint16{}, locator: s.handshake.isLocator()}
	nodes.ownHost, nodes.ownPort = s.advertised()
	missing := codeOf(s.streams.Router.Missing())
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
			} else if stream, ok := view.Stream(s.VHost(), name); ok {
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
	case s.MaySee(stream):
		return wire.CodeOK
	case !s.handshake.library.needsMetadata:
		return wire.CodeAccessRefused
	case s.May(catalog.Configure, stream): // it may check before it creates, and Create would tell too
		return wire.CodeOK
	}
	s.Warn(errNoMetadata, "stream", stream)
	return wire.CodeStreamNotAvailable
}

var errNoMetadata = errors.New("the user has no permission for a stream, which its client reports as not available")

// brokerList numbers the nodes that one Metadata answer mentions.
type brokerList struct {
	client   client
	sentAway *redirectedStreams
	ownHost  string
	ownPort  int
	locator  bool              // the client uses this connection only to find streams
	numbers  map[string]uint16 // by endpoint
	brokers  []wire.Broker
}

// locate fills in the leader and the other replicas of a stream.
func (l *brokerList) locate(m *wire.StreamMetadata, view *catalog.State, stream *catalog.Stream) {
	cutOff := l.client.Broker().Service(stream).CutOff
	if cutOff && l.locator {
		l.pointElsewhere(m, view, stream)
		return
	}
	for _, replica := range stream.Replicas {
		node := string(replica.Node)
		leads := replica.Node == stream.Leader.Node && !cutOff
		member, ok := view.Node(replica.Node)
		if !ok || !leads && (!replica.Voter || member.Draining || !l.client.Directory().Up(node)) {
			continue // the replica is unreachable, about to go, or still catching up
		}
		_, behind := slices.BinarySearch(l.client.Broker().Obstacles().Behind.On(node), stream.Incarnation)
		if leads && broker.Drained(view, stream) || !leads && !cutOff && behind {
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
		if string(member.ID) == l.client.Config().NodeName {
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
		case string(replica.Node) == l.client.Config().NodeName:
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
	if here == nil || l.sentAway.has(stream.Incarnation) {
		m.Replicas = others[1:]
	}
}

// reference returns the number of a node that clients can connect to. Nodes with the same endpoint
// share a number.
func (l *brokerList) reference(member *catalog.Node) (uint16, bool) {
	host, port, ok := l.endpoint(member)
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
func (l *brokerList) endpoint(member *catalog.Node) (host string, port int, ok bool) {
	if string(member.ID) == l.client.Config().NodeName {
		return l.ownHost, l.ownPort, true
	}
	address := member.Endpoints.Stream
	if l.client.Conn().Secure() {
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
func (s *session) advertised() (host string, port int) {
	if s.Conn().Secure() {
		return cmp.Or(s.config.AdvertisedTLSHost, s.config.AdvertisedHost), cmp.Or(s.config.AdvertisedTLSPort, int(s.port.secure.Load()))
	}
	return s.AddressForPeer(s.config.AdvertisedHost, cmp.Or(s.config.AdvertisedPort, int(s.port.plain.Load())))
}
