package kafka

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// nodeNumber is an id for Kafka's clients: 30 bits of a name's hash. A collision is harmless, because every
// node serves every call.
func nodeNumber[Name ~string](name Name) int32 { return int32(crc32.ChecksumIEEE([]byte(name)) >> 2) }

// member is a node of the cluster, as this node sees it.
type member struct {
	name, rack string
	address    string // of the kind of port, plain or TLS, by which the client came; empty without one
	up         bool
	drained    bool
}

// brokers is the cluster as Kafka's clients see it.
type brokers struct {
	list    []kmsg.MetadataResponseBroker
	staying []kmsg.MetadataResponseBroker // may coordinate groups: list without the drained nodes, unless all are drained
	numbers map[string]int32              // of the broker that stands for each listed node
	self    int32
}

// listBrokers lists the live nodes that have the port.
//
// Nodes that share an address are one broker. KafkaJS and librdkafka before 2.10 merge brokers by their address, and
// then leave out the partitions of all but one id, without an error.
//
// A node that sees no majority lists all, because it may be the one that is cut off. It will soon send its clients
// away, and many of them then try only the nodes of their last answer.
//
// A drained node stays listed, because it may still lead, and clients abort their requests to a broker that disappears.
func listBrokers(members []member, self string) brokers {
	up := 0
	sharing := map[string]int{}
	for _, m := range members {
		sharing[m.address]++
		if m.up {
			up++
		}
	}
	seesMajority := 2*up > len(members)
	all := brokers{numbers: map[string]int32{}, self: nodeNumber(self)}
	for _, m := range members {
		host, service, _ := net.SplitHostPort(m.address)
		port, err := strconv.ParseUint(service, 10, 16)
		if surelyDown := !m.up && seesMajority; surelyDown || err != nil {
			continue
		}
		b := kmsg.MetadataResponseBroker{NodeID: nodeNumber(m.name), Host: host, Port: int32(port)}
		if sharing[m.address] > 1 {
			b.NodeID = nodeNumber(m.address)
		} else if m.rack != "" {
			b.Rack = new(m.rack)
		}
		if !all.has(b.NodeID) {
			all.list = append(all.list, b)
		}
		if !m.drained || !seesMajority { // a shared address may appear twice, which changes no choice
			all.staying = append(all.staying, b)
		}
		all.numbers[m.name] = b.NodeID
		if m.name == self {
			all.self = b.NodeID
		}
	}
	if len(all.staying) == 0 {
		all.staying = all.list
	}
	return all
}

// standIn is the broker to name for a partition without a leader. Any node would forward, so it is this one, unless
// it is drained.
func (all brokers) standIn(topic string) int32 {
	if len(all.list) == 0 || slices.ContainsFunc(all.staying, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == all.self }) {
		return all.self
	}
	return all.coordinator(topic).NodeID
}

func (all brokers) has(number int32) bool {
	return slices.ContainsFunc(all.list, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == number })
}

func (h *handlers) isUp(node string) bool {
	return node == h.client.Config().NodeName || h.client.Directory().Up(node)
}

func (h *handlers) brokers() brokers { return listBrokers(h.members(), h.client.Config().NodeName) }

func (h *handlers) members() (members []member) {
	for n := range h.client.Directory().View().Nodes() {
		m := member{name: string(n.ID), rack: n.Rack, address: n.Kafka, up: h.isUp(string(n.ID)), drained: n.Draining}
		if h.client.Conn().Secure() {
			m.address = n.KafkaTLS
		} else if h.config.AddressByPeer && m.name == h.client.Config().NodeName {
			m.address = h.addressForPeer(m.address)
		}
		members = append(members, m)
	}
	return members
}

// addressForPeer is Client.AddressForPeer for host:port.
func (h *handlers) addressForPeer(usual string) string {
	host, service, _ := net.SplitHostPort(usual)
	port, err := strconv.Atoi(service)
	if err != nil {
		return usual
	}
	host, port = h.client.AddressForPeer(host, port)
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// coordinatorKeysMax bounds the keys that one FindCoordinator resolves, because each repeats a host's name in the answer.
// Clients ask again for the others.
const coordinatorKeysMax = 10_000

var errCoordinatorKeys = errors.New("too many keys")

// findCoordinator spreads groups over the nodes that are not drained, by rendezvous hashing. Any node would do, but all
// must name the same one, because clients start over whenever the answer changes.
func (h *handlers) findCoordinator(q *kmsg.FindCoordinatorRequest, a *kmsg.FindCoordinatorResponse) {
	const ofGroup = 0
	brokers := h.brokers()
	var refused error
	switch {
	case q.CoordinatorType != ofGroup:
		h.client.Warn(errTransactions)
		refused = errTransactions
	case len(brokers.list) == 0:
		refused = errOutOfContact
	}
	if q.Version < 4 {
		c := brokers.answerKey(q.CoordinatorKey, refused)
		a.ErrorCode = c.ErrorCode
		a.ErrorMessage = c.ErrorMessage
		a.NodeID = c.NodeID
		a.Host = c.Host
		a.Port = c.Port
		return
	}
	answered := map[string]bool{}
	for _, key := range q.CoordinatorKeys {
		if len(answered) == coordinatorKeysMax {
			refused = errCoordinatorKeys
		}
		if !answered[key] {
			answered[key] = true
			a.Coordinators = append(a.Coordinators, brokers.answerKey(key, refused))
		}
	}
}

func (all brokers) answerKey(key string, refused error) kmsg.FindCoordinatorResponseCoordinator {
	b := kmsg.MetadataResponseBroker{NodeID: -1, Port: -1}
	if refused == nil {
		b = all.coordinator(key)
	}
	return kmsg.FindCoordinatorResponseCoordinator{
		Key: key, NodeID: b.NodeID, Host: b.Host, Port: b.Port,
		ErrorCode: codeOf(refused, coordinatorNotAvailable), ErrorMessage: messageOf(refused),
	}
}

// coordinator needs at least one broker.
func (all brokers) coordinator(group string) kmsg.MetadataResponseBroker {
	weight := func(b kmsg.MetadataResponseBroker) uint64 {
		sum := sha256.Sum256(fmt.Append(nil, b.NodeID, "/", group))
		return binary.BigEndian.Uint64(sum[:])
	}
	return slices.MaxFunc(all.staying, func(x, y kmsg.MetadataResponseBroker) int { return cmp.Compare(weight(x), weight(y)) })
}

// listsGroup reports whether this node's ListGroups has a group. Tools ask every broker and join the answers, often
// without dropping duplicates. So each group is listed only by its coordinator, as on Kafka.
func (all brokers) listsGroup(group string) bool {
	return !all.has(all.self) || all.coordinator(group).NodeID == all.self
}
