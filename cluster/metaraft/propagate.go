package metaraft

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication/protocol"
)

// This file waits until every node shows a change. Raft itself waits only until a quorum has stored it.

const (
	// SilenceTimeout is how long the leader waits for a node to apply a change. A node that does not
	// hear the leader has stopped serving clients by then, unless it has lost the quorum too.
	SilenceTimeout = 5 * time.Second
	// askAgainAfter is the pause after a node could not be asked.
	askAgainAfter = 50 * time.Millisecond
)

// Propagate waits until each node shows what View shows, or has been silent for SilenceTimeout. The
// changes are committed in any case, so it gives up without an error when ctx ends or no leader answers.
func (r *Raft) Propagate(ctx context.Context) {
	if view := r.View(); r.config.Network == nil || view.NodeCount() < 2 || view.Agreed() < catalog.Release05 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	_ = r.propagate(ctx, r.Applied())
}

// propagateHere runs on the leader, because every node that serves clients has a link to it.
func (r *Raft) propagateHere(ctx context.Context, index uint64) error {
	followers := r.followers.Load()
	if followers == nil {
		return ErrNotLeader
	}
	index = min(index, r.AnnounceCommit())
	var all sync.WaitGroup
	for n := range r.View().Nodes() {
		if n.ID != r.config.Node {
			all.Go(func() { followers.await(ctx, n.ID, index) })
		}
	}
	all.Wait()
	if followers.term.Err() != nil {
		return ErrNotLeader
	}
	return ctx.Err()
}

// serveApplied answers MethodApplied once View shows the index in the body.
func (r *Raft) serveApplied(ctx context.Context, body []byte) (uint16, []byte) {
	var index uint64
	if err := json.Unmarshal(body, &index); err != nil {
		return StatusFailed, Encode(FailureOf(fmt.Errorf("request can't be read: %w", err)))
	}
	if err := r.AwaitApplied(ctx, index); err != nil {
		return StatusFailed, Encode(FailureOf(err))
	}
	return StatusDone, nil
}

// askApplied returns when a node has applied an index or is no member, or when ctx ends.
func (r *Raft) askApplied(ctx context.Context, node protocol.NodeID, index uint64) {
	for again := true; again; again = wait.Sleep(ctx, askAgainAfter) {
		r.config.Presence.AwaitLink(node, linkTimeout, ctx.Done())
		if _, member := r.View().Node(node); !member {
			return
		}
		if status, _, err := r.config.Network.Ask(ctx, node, MethodApplied, Encode(index)); err == nil && status == StatusDone {
			return
		}
	}
}

// trackFollowers lets propagateHere work until the term ends.
func (r *Raft) trackFollowers(term context.Context) {
	r.followers.Store(&followers{
		term: term, began: time.Now(), ask: r.askApplied, applied: r.Applied, unlinked: r.config.Presence.Unlinked,
		requests: map[protocol.NodeID]*appliedRequest{},
	})
}

// followers has the leader's open MethodApplied for each node. All callers share that request and its
// deadline, so a silent node delays the cluster once, and not once for each change.
type followers struct {
	term     context.Context
	began    time.Time
	ask      func(context.Context, protocol.NodeID, uint64)
	applied  func() uint64
	unlinked func(protocol.NodeID) time.Duration

	mu       sync.Mutex // guards requests
	requests map[protocol.NodeID]*appliedRequest
}

type appliedRequest struct {
	index    uint64
	deadline time.Time
	done     chan struct{}
}

// await takes two requests if the open one is for an earlier index.
func (f *followers) await(ctx context.Context, node protocol.NodeID, index uint64) {
	for f.term.Err() == nil {
		q := f.request(node)
		select {
		case <-q.done:
			if q.index >= index {
				return
			}
		case <-time.After(time.Until(q.deadline)):
			return
		case <-ctx.Done():
			return
		}
	}
}

// request returns a node's open request, or sends one.
func (f *followers) request(node protocol.NodeID) *appliedRequest {
	f.mu.Lock()
	defer f.mu.Unlock()
	if q := f.requests[node]; q != nil {
		return q
	}
	// The node may have heard the previous leader, so its silence counts only from this term on.
	silent := min(f.unlinked(node), time.Since(f.began))
	q := &appliedRequest{index: f.applied(), deadline: time.Now().Add(SilenceTimeout - silent), done: make(chan struct{})}
	f.requests[node] = q
	go func() {
		defer close(q.done)
		f.ask(f.term, node, q.index)
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.requests, node)
	}()
	return q
}
