package kafka

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// nodeNumber is a node's id for Kafka's clients: 30 bits of its name's hash. A collision is harmless, because every
// node serves every call.
func nodeNumber[Name ~string](name Name) int32 { return int32(crc32.ChecksumIEEE([]byte(name)) >> 2) }

func (h *handlers) self() int32 { return nodeNumber(h.client.Config().NodeName) }

func (h *handlers) isUp(node string) bool {
	return node == h.client.Config().NodeName || h.client.Directory().Up(node)
}

func (h *handlers) seesMajority() bool {
	view := h.client.Directory().View()
	up := 0
	for n := range view.Nodes() {
		if h.isUp(string(n.ID)) {
			up++
		}
	}
	return 2*up > view.NodeCount()
}

// brokers lists the live nodes that have the kind of port, plain or TLS, by which the client came.
//
// A node that sees no majority lists all, because it may be the one that is cut off. It will soon send its clients
// away, and many of them then try only the nodes of their last answer.
func (h *handlers) brokers() (list []kmsg.MetadataResponseBroker) {
	listsAll := !h.seesMajority()
	for n := range h.client.Directory().View().Nodes() {
		address := n.Kafka
		if h.client.Conn().Secure() {
			address = n.KafkaTLS
		}
		host, service, _ := net.SplitHostPort(address)
		port, err := strconv.ParseUint(service, 10, 16)
		live := listsAll || h.isUp(string(n.ID))
		if err != nil || !live || hasBroker(list, nodeNumber(n.ID)) {
			continue
		}
		b := kmsg.MetadataResponseBroker{NodeID: nodeNumber(n.ID), Host: host, Port: int32(port)}
		if n.Rack != "" {
			b.Rack = new(n.Rack)
		}
		list = append(list, b)
	}
	return list
}

func hasBroker(list []kmsg.MetadataResponseBroker, number int32) bool {
	return slices.ContainsFunc(list, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == number })
}

// findCoordinator spreads groups over the nodes by rendezvous hashing. Any node would do, but all must name the same
// one, because clients start over whenever the answer changes.
func (h *handlers) findCoordinator(q *kmsg.FindCoordinatorRequest, a *kmsg.FindCoordinatorResponse) {
	b, err := h.coordinator(q)
	a.ErrorCode = codeOf(err, coordinatorNotAvailable)
	a.ErrorMessage = messageOf(err)
	a.NodeID = b.NodeID
	a.Host = b.Host
	a.Port = b.Port
}

func (h *handlers) coordinator(q *kmsg.FindCoordinatorRequest) (kmsg.MetadataResponseBroker, error) {
	const ofGroup = 0
	none := kmsg.MetadataResponseBroker{NodeID: -1, Port: -1}
	if q.CoordinatorType != ofGroup {
		h.client.Warn(errTransactions)
		return none, errTransactions
	}
	brokers := h.brokers()
	if len(brokers) == 0 {
		return none, errOutOfContact
	}
	weight := func(b kmsg.MetadataResponseBroker) uint64 {
		sum := sha256.Sum256(fmt.Append(nil, b.NodeID, "/", q.CoordinatorKey))
		return binary.BigEndian.Uint64(sum[:])
	}
	return slices.MaxFunc(brokers, func(x, y kmsg.MetadataResponseBroker) int { return cmp.Compare(weight(x), weight(y)) }), nil
}
