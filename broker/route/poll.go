package route

import (
	"bytes"
	"time"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// pollTimeout bounds the wait for other nodes. The clients of a node that does not answer
// are left out, because neither a quota nor a guard may keep clients out while a node is down.
const pollTimeout = 500 * time.Millisecond

// RemoteCounts sums up what a user and a virtual host have on all other nodes.
func (r *Router) RemoteCounts(w *wait.Waiter, user, vhost string) (sum admission.QuotaCounts) {
	for _, body := range r.poll(w, methodCount, appendCounted(nil, user, vhost)) {
		c, _ := decodeCounts(body) // zero without an answer
		sum = sum.Plus(c)
	}
	return sum
}

// Subscribed reports whether Config.Subscribed holds on any node. Nodes before release 0.6 refuse the question.
func (r *Router) Subscribed(w *wait.Waiter, stream chunk.Incarnation, consumerName string) bool {
	q := nameQuery{stream: stream, reference: consumerName}
	for _, body := range r.poll(w, methodSubscribed, q.append(nil)) {
		if _, subscribed, err := decodeKnown(body); err == nil && subscribed {
			return true
		}
	}
	return r.config.Subscribed(stream, consumerName)
}

func (s *Server) subscribed(body []byte, reply replyFunc) {
	q, err := decodeQuestion(body)
	if err != nil {
		reply.with(nil, err)
		return
	}
	go func() { reply.known(0, s.router.config.Subscribed(q.stream, q.reference), nil) }()
}

// poll sends a request to all other nodes that are up, and returns the answers that come in time.
func (r *Router) poll(w *wait.Waiter, method Method, request []byte) (bodies [][]byte) {
	if r.config.Peers == nil {
		return nil
	}
	view := r.config.Catalog.View()
	answers := make(chan []byte, view.NodeCount())
	asked := 0
	for n := range view.Nodes() {
		node := string(n.ID)
		if node == r.config.Node || !r.config.Catalog.Up(node) {
			continue
		}
		if r.peer(node).ask(method, request, pollTimeout, func(_ Status, body []byte, _ error) { answers <- bytes.Clone(body) }) == nil {
			asked++
		}
	}
	timeout := time.After(pollTimeout)
	for range asked {
		select {
		case body := <-answers:
			bodies = append(bodies, body)
		case <-timeout:
			return bodies
		case <-w.Closed:
			return bodies
		}
	}
	return bodies
}
