package route

import (
	"errors"
	"time"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// Peers carries requests to the brokers of other nodes.
type Peers interface {
	// Ask sends a request to a node, where Server.Serve answers it. Requests to one node arrive in
	// order. done gets the answer or an error, once and from any goroutine; it must not block.
	// If Ask fails, nothing was sent and done is not called. The body must not change afterwards.
	// Both report a full link as ErrPeerBusy. Any other error means that the node was not reached.
	Ask(node string, method Method, body []byte, deadline time.Time, done func(Status, []byte, error)) error
	// AskInto is Ask for a large answer, which it reads into the buffer if it fits. After an error it may
	// still write there. The time that the answer spends on a slow link does not count towards the deadline.
	AskInto(node string, method Method, body, buffer []byte, deadline time.Time, done func(Status, []byte, error)) error
}

// busyPause is the time between two attempts while the link is full.
const busyPause = 5 * time.Millisecond

// peer holds what this node's clients have under way to one other node.
type peer struct {
	caller
	window        frameWindow
	publishers    remotePublishers
	offsetCommits chan struct{} // has a token for each unanswered offset commit
	position      knownPosition
}

// caller sends requests to one other node.
type caller struct {
	peers   Peers
	node    string
	timeout time.Duration // bounds each call
}

func (r *Router) peer(node string) *peer {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.peers[node]
	if p == nil {
		p = &peer{caller: caller{r.config.Peers, node, r.config.RequestTimeout}, window: frameWindow{byStream: map[chunk.Incarnation]int{}}}
		p.publishers = remotePublishers{caller: &p.caller, window: &p.window, open: map[uint64]*remotePublisher{}}
		p.offsetCommits = make(chan struct{}, offsetCommitsMax)
		p.position.forget()
		r.peers[node] = p
	}
	return p
}

// PeerGone marks the publishers on a node as lost, and makes consumers read from other replicas,
// because the link to it broke.
func (r *Router) PeerGone(node string) {
	p := r.peer(node)
	p.publishers.loseAll()
	p.position.forget()
	p.window.capacity.Announce()
	r.consumerLogs.peerGone(node)
}

func (c *caller) ask(method Method, body []byte, timeout time.Duration, done func(Status, []byte, error)) error {
	return c.peers.Ask(c.node, method, body, time.Now().Add(timeout), done)
}

// call sends a request and waits for its answer, at most for RequestTimeout.
func (c *caller) call(w *wait.Waiter, method Method, body []byte) ([]byte, error) {
	type result struct {
		body []byte
		err  error
	}
	answer := make(chan result, 1)
	deadline := time.Now().Add(c.timeout)
	for {
		err := c.ask(method, body, c.timeout, func(status Status, body []byte, err error) {
			answer <- result{body, failureOf(status, err)}
		})
		if err == nil {
			break
		}
		if !errors.Is(err, ErrPeerBusy) || time.Now().After(deadline) {
			return nil, unreached(err)
		}
		if err := w.Pause(nil, time.After(busyPause)); err != nil {
			return nil, err
		}
	}
	select {
	case got := <-answer:
		return got.body, got.err
	case <-time.After(time.Until(deadline)):
		return nil, unreached(errPeerTimeout)
	case <-w.Closed:
		return nil, wait.ErrClosed
	}
}

// query is call for an answer that decode reads.
func (c *caller) query[T any](w *wait.Waiter, method Method, body []byte, decode func([]byte) (T, error)) (none T, _ error) {
	answer, err := c.call(w, method, body)
	if err != nil {
		return none, err
	}
	return decode(answer)
}
