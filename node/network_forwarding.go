package node

import (
	"errors"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/replication/link"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
)

// forwarder sends clients' commands to the brokers of other nodes.
type forwarder struct{ transport *transport }

// Ask implements route.Peers.
func (f forwarder) Ask(
	node string, method route.Method, body []byte, deadline time.Time, done func(route.Status, []byte, error),
) error {
	return f.AskInto(node, method, body, nil, deadline, done)
}

// AskInto implements route.Peers.
func (f forwarder) AskInto(
	node string, method route.Method, body, space []byte, deadline time.Time, done func(route.Status, []byte, error),
) error {
	links := f.transport.opened()
	if links == nil {
		return link.ErrUnreachable
	}
	to := protocol.NodeID(node)
	err := links.AskInto(to, groupForward<<8+uint16(method), body, space, deadline, func(r link.Response, err error) {
		done(route.Status(r.Status), r.Body, peerError(err))
	})
	if errors.Is(err, link.ErrUnreachable) {
		links.Connect(to) // for the next request
	}
	return peerError(err)
}

// peerError marks a full link for the broker, which then waits until the link has capacity
// (backpressure). The broker treats all other errors alike: the node was not reached.
func peerError(err error) error {
	if errors.Is(err, link.ErrBacklog) {
		return errors.Join(route.ErrPeerBusy, err)
	}
	return err
}

// serveForwarded passes the commands that other nodes forward to b, in order.
func (n *network) serveForwarded(b *broker.Broker) {
	n.broker.Store(b) // first, so that b hears of the end of every link that it has served
	n.requests.handle(groupForward, func(peer protocol.NodeID, r *link.Request) {
		if route.Method(r.Method) == route.MethodRead {
			b.ServeRead(string(peer), r.Body, func(status route.Status, block *segstore.Chunk) {
				r.ReplyHeld(uint16(status), block.Data, block)
			})
			return
		}
		b.ServePeer(string(peer), route.Method(r.Method), r.Body, func(status route.Status, body []byte) {
			r.Reply(uint16(status), body)
		})
	})
}
