package replication

import (
	"context"
	"errors"
	"fmt"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
)

// The election coordinator and the metadata control replicas through these methods. A method
// named Begin… never blocks and answers through a callback. Most have a twin without the prefix, which
// waits for the answer, and returns the context's error if the context ends first.

// FenceRequest asks a stream's replica to promise an epoch: to refuse all lower ones from
// now on (rule A2 in replication/PROTOCOL.md).
type FenceRequest struct {
	Stream chunk.Incarnation
	Epoch  chunk.Epoch
	// Salvage lets a damaged replica truncate its damaged end and report the rest as whole (A9).
	Salvage bool
}

// FenceResult is a replica's report or an error.
type FenceResult struct {
	Report protocol.Report
	Err    error
}

// BeginFence asks a replica to promise an epoch and to report the end of its log.
//
// Errors: ErrMissing, *RefusedError, ErrUnavailable, ErrClosed, journal errors.
func (n *Node) BeginFence(q FenceRequest, answer func(FenceResult)) {
	r, ok := n.Replica(q.Stream)
	if !ok {
		answer(FenceResult{Err: fmt.Errorf("fence %s: %w", q.Stream, ErrMissing)})
		return
	}
	if q.Salvage {
		n.salvageAndFence(r, q, answer)
		return
	}
	r.inbox.ask(event{
		kind: eventStep, input: &protocol.Input{Kind: protocol.InFence, Epoch: q.Epoch},
		report: func(report *protocol.Report, err error) {
			result := FenceResult{Err: err}
			if report != nil {
				result.Report = *report
			}
			answer(result)
		},
	})
}

// Fence fences several replicas and waits. Their promises share one sync of the journal.
// The results are in the order of the requests.
//
// Each result may hold an error of BeginFence or of the context.
func (n *Node) Fence(ctx context.Context, requests []FenceRequest) []FenceResult {
	results := make([]FenceResult, len(requests))
	type answer struct {
		request int
		result  FenceResult
	}
	answers := make(chan answer, len(requests))
	for i, q := range requests {
		n.BeginFence(q, func(result FenceResult) { answers <- answer{i, result} })
	}
	open := make([]bool, len(requests))
	for i := range open {
		open[i] = true
	}
	for range requests {
		select {
		case a := <-answers:
			results[a.request] = a.result
			open[a.request] = false
		case <-ctx.Done():
			for i := range results {
				if open[i] {
					results[i].Err = context.Cause(ctx)
				}
			}
			return results
		}
	}
	return results
}

// BeginAssign makes this node's replica the leader of an epoch, provided that its report is
// still true (A5). left is the state that it inherits from the other reports, or nil. The
// answer comes when the replica leads or refuses, before its first chunk, the barrier, is
// committed.
//
// Errors: ErrMissing, *RefusedError, ErrUnavailable, ErrClosed.
func (n *Node) BeginAssign(a protocol.Assignment, left *protocol.Inheritance, done func(error)) {
	n.begin(a.Stream, &protocol.Input{Kind: protocol.InAssign, Assignment: &a, Inheritance: left}, done)
}

// Assign calls BeginAssign and waits.
func (n *Node) Assign(ctx context.Context, a protocol.Assignment, left *protocol.Inheritance) error {
	return AwaitDone(ctx, func(done func(error)) { n.BeginAssign(a, left, done) })
}

// BeginConfigure gives a replica its stream's newest membership. It fails like BeginAssign.
func (n *Node) BeginConfigure(stream chunk.Incarnation, c protocol.Configuration, done func(error)) {
	n.begin(stream, &protocol.Input{Kind: protocol.InConfig, Config: &c}, done)
}

// BeginRegistered offers a replica its registration and the stream's epoch. A registration
// numbers the replica's entry in the metadata, and rises after it has lost data. The replica
// ignores one that it may have had before (D1).
func (n *Node) BeginRegistered(stream chunk.Incarnation, epoch chunk.Epoch, as protocol.Registration, done func(error)) {
	n.begin(stream, &protocol.Input{Kind: protocol.InRegistered, Epoch: epoch, Registration: as}, done)
}

// BeginHandover makes the leader hold new batches and commit its whole log. It answers nil
// when the target has that log durably; the caller should then have the target elected
// (D4). If to is empty, the leader chooses the target.
//
// Errors: ErrHandover, *RefusedError, ErrMissing, ErrUnavailable, ErrClosed.
func (n *Node) BeginHandover(stream chunk.Incarnation, to protocol.NodeID, done func(error)) {
	n.begin(stream, &protocol.Input{Kind: protocol.InTransfer, Peer: to}, done)
}

// Handover calls BeginHandover and waits.
func (n *Node) Handover(ctx context.Context, stream chunk.Incarnation, to protocol.NodeID) error {
	return AwaitDone(ctx, func(done func(error)) { n.BeginHandover(stream, to, done) })
}

// begin steps a replica with an input and passes the outcome to done.
func (n *Node) begin(stream chunk.Incarnation, in *protocol.Input, done func(error)) {
	n.post(stream, event{kind: eventStep, input: in, done: done})
}

// post sends an event to a stream's replica. e.done always gets an answer.
func (n *Node) post(stream chunk.Incarnation, e event) {
	r, ok := n.Replica(stream)
	if !ok {
		e.done(fmt.Errorf("stream %s: %w", stream, ErrMissing))
		return
	}
	r.inbox.ask(e)
}

// Join creates the replica of a stream that is new on this node, or whose files are all
// lost. It first saves the registration and epoch that the metadata has given it. The
// replica then receives chunks, but counts towards no majority until it has caught up (D1,
// D2). Join fails like Open.
func (n *Node) Join(s Stream, epoch chunk.Epoch, as protocol.Registration) (*Replica, error) {
	made := n.config.Store.Create(s.Name, s.Incarnation)
	if made != nil && !errors.Is(made, segstore.ErrExists) {
		return nil, made
	}
	err := n.config.Store.Remember(s.Incarnation, func(state *journal.StreamState) {
		if made == nil {
			// These described the lost files.
			state.Mark = 0
			state.Commit = 0
		}
		if uint64(as) <= state.Registration && state.Registration != uint64(protocol.Unregistered) {
			return // it has joined before
		}
		state.Promise = max(state.Promise, epoch)
		state.Registration = uint64(as)
		state.NonVoting = journal.NonVotingLearner
	})
	if err != nil {
		return nil, err
	}
	return n.Open(s, false)
}

// BeginRemove deletes a replica with its log. It may be repeated until it
// succeeds; a stream that is not here is no error.
func (n *Node) BeginRemove(stream chunk.Incarnation, done func(error)) {
	n.post(stream, event{kind: eventRemove, done: func(err error) {
		if errors.Is(err, ErrMissing) || errors.Is(err, ErrClosed) {
			err = n.config.Store.Remove(stream)
		}
		if err == nil {
			n.forget(stream)
		}
		done(err)
	}})
}

// Remove calls BeginRemove and waits.
func (n *Node) Remove(ctx context.Context, stream chunk.Incarnation) error {
	return AwaitDone(ctx, func(done func(error)) { n.BeginRemove(stream, done) })
}

// Retire closes the replica of a deleted stream, if it runs, and leaves its files. Open can
// start it again.
func (n *Node) Retire(ctx context.Context, stream chunk.Incarnation) error {
	return AwaitDone(ctx, func(done func(error)) {
		n.post(stream, event{kind: eventRetire, done: func(err error) {
			n.forget(stream)
			if errors.Is(err, ErrMissing) || errors.Is(err, ErrClosed) {
				err = nil
			}
			done(err)
		}})
	})
}

func (n *Node) forget(stream chunk.Incarnation) {
	n.unlist(stream)
	n.failures.forget(stream)
}

// Drop ends a replica whose files are missing. The journal keeps its entry.
func (n *Node) Drop(ctx context.Context, stream chunk.Incarnation) error {
	return AwaitDone(ctx, func(done func(error)) {
		n.post(stream, event{kind: eventClose, done: func(err error) {
			n.unlist(stream)
			done(err)
		}})
	})
}

// Await starts an asynchronous call to a replica, such as BeginTracked, and waits for its result.
// If the context ends first, Await returns its cause, and the call may still take effect.
func Await[T any](ctx context.Context, begin func(done func(T, error))) (none T, _ error) {
	type result struct {
		value T
		err   error
	}
	results := make(chan result, 1)
	begin(func(value T, err error) { results <- result{value, err} })
	select {
	case r := <-results:
		return r.value, r.err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}

// AwaitDone is Await for a call that returns only an error.
func AwaitDone(ctx context.Context, begin func(done func(error))) error {
	_, err := Await(ctx, func(done func(struct{}, error)) {
		begin(func(err error) { done(struct{}{}, err) })
	})
	return err
}
