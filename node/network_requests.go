package node

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/millrace/millrace/node/hosting"
	"github.com/millrace/millrace/replication/link"
	"github.com/millrace/millrace/replication/protocol"
)

// The high byte of a request's method selects the package that answers it.
const (
	groupCluster = 1                   // the metadata
	groupForward = 2                   // clients' commands for a leader on another node
	groupAdmin   = 3                   // operators' HTTP requests
	groupRepair  = hosting.RepairGroup // replicas' requests to each other
	groupReplica = hosting.Group       // the coordinator's requests to replicas
	groupClocks  = 6                   // the nodes' clocks
	groupDelays  = 7                   // which followers are behind
)

// Statuses that every group may answer.
const (
	statusDone    uint16 = 0
	statusRefused uint16 = 1      // nothing was done, and the body has the reason
	statusUnknown uint16 = 0xfe00 // the node doesn't know the method; it may be older
)

// requests dispatches the requests of other nodes by group.
type requests struct {
	tasks  *tasks
	mu     sync.RWMutex // guards groups
	groups [256]func(protocol.NodeID, *link.Request)
}

func (q *requests) serve(peer protocol.NodeID, r *link.Request) {
	q.mu.RLock()
	serve := q.groups[byte(r.Method>>8)]
	q.mu.RUnlock()
	if serve == nil {
		r.Reply(statusUnknown, nil)
		return
	}
	serve(peer, r)
}

// handle registers a handler that gets each peer's requests in order. It must not block.
func (q *requests) handle(group byte, serve func(protocol.NodeID, *link.Request)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.groups[group] = serve
}

// handleBlocking registers a handler that gets a goroutine and a deadline for each request.
func (q *requests) handleBlocking(group byte, serve func(ctx context.Context, peer protocol.NodeID, method uint16, body []byte) (uint16, []byte)) {
	q.handle(group, func(peer protocol.NodeID, r *link.Request) {
		q.tasks.run(func(ctx context.Context) {
			ctx, cancel := context.WithDeadline(ctx, r.Deadline)
			defer cancel()
			r.Reply(serve(ctx, peer, r.Method, r.Body))
		})
	})
}

// handleCalls registers a blocking handler for network.call. It returns
// errors.ErrUnsupported for an unknown method.
func (q *requests) handleCalls(group byte, serve func(ctx context.Context, method uint16, body []byte) ([]byte, error)) {
	q.handleBlocking(group, func(ctx context.Context, _ protocol.NodeID, method uint16, body []byte) (uint16, []byte) {
		answer, err := serve(ctx, method, body)
		switch {
		case err == nil:
			return statusDone, answer
		case errors.Is(err, errors.ErrUnsupported):
			return statusUnknown, nil
		}
		return statusRefused, []byte(err.Error())
	})
}

// request connects to another node if necessary, and sends it one request.
func (n *network) request(ctx context.Context, to protocol.NodeID, method uint16, body []byte) (link.Response, error) {
	links := n.transport.opened()
	if links == nil {
		return link.Response{}, errors.New("this node has no link to others")
	}
	links.Connect(to)
	return links.Request(ctx, to, method, body)
}

// call is like request, but turns every status other than statusDone into an error.
func (n *network) call(ctx context.Context, to protocol.NodeID, method uint16, body []byte) ([]byte, error) {
	answer, err := n.request(ctx, to, method, body)
	switch {
	case err != nil:
		return nil, fmt.Errorf("ask node %s: %w", to, err)
	case answer.Status != statusDone:
		return nil, fmt.Errorf("node %s: %s", to, answer.Body)
	}
	return answer.Body, nil
}
