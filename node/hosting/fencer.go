package hosting

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
)

// Group is the high byte of the methods that Fencer.Serve answers.
const Group = 5

// Methods of the coordinator's requests to replicas.
const (
	methodFence uint16 = Group<<8 + 1 + iota
	methodInstall
	methodHandOver
)

// Fencer implements cluster.Fencer. It carries the election coordinator's requests: it calls
// this node's replicas directly, and asks other nodes for theirs.
type Fencer struct {
	Host *Host
	Ask  func(ctx context.Context, to protocol.NodeID, method uint16, body []byte) ([]byte, error)
}

// Fence asks a node's replicas to refuse all epochs below a new one, and to report the ends
// of their logs. One frame carries many streams.
func (f Fencer) Fence(ctx context.Context, node protocol.NodeID, requests []planner.FenceRequest) ([]planner.FenceAnswer, error) {
	if node == f.Host.local.Node {
		return f.fence(ctx, requests), nil
	}
	var all []planner.FenceAnswer
	for len(requests) > 0 {
		n := min(len(requests), planner.FrameStreams)
		body, err := planner.EncodeFences(requests[:n])
		for len(body) > planner.FrameBytes && n > 1 { // each stream brings its arguments and Kafka configs
			n /= 2
			body, err = planner.EncodeFences(requests[:n])
		}
		if err != nil {
			return nil, err
		}
		answer, err := f.Ask(ctx, node, methodFence, body)
		if err != nil {
			return nil, err
		}
		list, err := planner.DecodeFenceAnswers(answer)
		if err != nil {
			return nil, fmt.Errorf("answer of node %s: %w", node, err)
		}
		all = append(all, list...)
		requests = requests[n:]
	}
	return all, nil
}

// fence starts this node's replicas where necessary, and fences them.
func (f Fencer) fence(ctx context.Context, requests []planner.FenceRequest) []planner.FenceAnswer {
	answers := make([]planner.FenceAnswer, len(requests))
	var work errgroup.Group
	work.SetLimit(opensMax)
	for i, q := range requests {
		work.Go(func() error {
			answers[i].Err = f.Host.startFenced(q.Stream)
			return nil
		})
	}
	_ = work.Wait() // each answer has its own error
	var fences []replication.FenceRequest
	var of []int // each fence's index in answers
	for i, q := range requests {
		if answers[i].Err == nil {
			fences = append(fences, f.Host.local.Fence(q))
			of = append(of, i)
		}
	}
	for k, result := range f.Host.local.Replicas.Fence(ctx, fences) {
		answers[of[k]] = planner.FenceAnswer{Report: result.Report, Err: result.Err}
	}
	return answers
}

// Install tells a node's replicas that they lead. It limits each frame's bytes too, because
// a new leader inherits the unwritten stored offsets of all replicas that reported.
func (f Fencer) Install(ctx context.Context, node protocol.NodeID, list []planner.Installation) ([]error, error) {
	if node == f.Host.local.Node {
		return f.installAll(ctx, list), nil
	}
	var all []error
	for len(list) > 0 {
		n := 1
		bytes := planner.InstallBytes(&list[0])
		for n < len(list) && n < planner.FrameStreams && bytes < planner.FrameBytes {
			bytes += planner.InstallBytes(&list[n])
			n++
		}
		answer, err := f.Ask(ctx, node, methodInstall, planner.EncodeInstalls(list[:n]))
		if err != nil {
			return nil, err
		}
		outcomes, err := planner.DecodeOutcomes(answer)
		if err != nil {
			return nil, fmt.Errorf("answer of node %s: %w", node, err)
		}
		all = append(all, outcomes...)
		list = list[n:]
	}
	return all, nil
}

func (f Fencer) installAll(ctx context.Context, list []planner.Installation) []error {
	answers := make([]error, len(list))
	var work sync.WaitGroup
	for i := range list {
		work.Go(func() {
			err := f.Host.local.Replicas.Assign(ctx, list[i].Assignment, &list[i].Inheritance)
			answers[i] = f.Host.local.InstallOutcome(&list[i], err)
		})
	}
	work.Wait()
	return answers
}

// HandOver asks a leader to stop accepting messages and to commit those that it has.
func (f Fencer) HandOver(ctx context.Context, h planner.Handover) error {
	if h.From == f.Host.local.Node {
		return f.handOver(ctx, h)
	}
	answer, err := f.Ask(ctx, h.From, methodHandOver, planner.EncodeHandover(h))
	if err != nil {
		return err
	}
	outcomes, err := planner.DecodeOutcomes(answer)
	if err != nil || len(outcomes) != 1 {
		return fmt.Errorf("answer of node %s: %w", h.From, planner.ErrRequest)
	}
	return outcomes[0]
}

func (f Fencer) handOver(ctx context.Context, h planner.Handover) error {
	if !f.Host.local.leads(h.Stream, h.Epoch) {
		return fmt.Errorf("stream %s: epoch %d is not led here: %w", h.Stream, h.Epoch, replication.ErrNotLeader)
	}
	return f.Host.local.Replicas.Handover(ctx, h.Stream, h.To)
}

// answerMargin is the part of a request's deadline that is reserved for the answer's way
// back. The answer holds the results that are ready by then.
const answerMargin = 50 * time.Millisecond

// Serve answers another node's coordinator. An unknown method gives errors.ErrUnsupported.
func (f Fencer) Serve(ctx context.Context, method uint16, body []byte) ([]byte, error) {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-answerMargin))
		defer cancel()
	}
	var answer []byte
	var err error
	switch method {
	case methodFence:
		answer, err = f.serveFence(ctx, body)
	case methodInstall:
		var list []planner.Installation
		if list, err = planner.DecodeInstalls(body); err == nil {
			answer = planner.EncodeOutcomes(f.installAll(ctx, list))
		}
	case methodHandOver:
		var h planner.Handover
		if h, err = planner.DecodeHandover(body); err == nil {
			answer = planner.EncodeOutcomes([]error{f.handOver(ctx, h)})
		}
	default:
		err = errors.ErrUnsupported
	}
	return answer, err
}

func (f Fencer) serveFence(ctx context.Context, body []byte) ([]byte, error) {
	// Until the catalog shows this very data directory as the node's, its replicas may have lost
	// what they acknowledged (rule D1 in replication/PROTOCOL.md).
	if meta := f.Host.meta.Load(); meta == nil || !meta.Entered() {
		return nil, errNotEntered
	}
	requests, err := planner.DecodeFences(body)
	if err != nil {
		return nil, err
	}
	return planner.EncodeFenceAnswers(f.fence(ctx, requests)), nil
}

var errNotEntered = errors.New("the node is starting: its membership is not known to it yet")
