package metaraft

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/millrace/millrace/replication/protocol"
)

// Methods of the metadata requests between nodes. The high byte is 1. A number is never reused.
const (
	MethodPropose     uint16 = 0x0101
	MethodCreate      uint16 = 0x0102
	MethodCreateSuper uint16 = 0x0103
	MethodAwait       uint16 = 0x0104
	MethodOver        uint16 = 0x0105
	MethodEnter       uint16 = 0x0106
	MethodTransfer    uint16 = 0x0107
	MethodRemove      uint16 = 0x0108
	MethodMembers     uint16 = 0x0109
	MethodBarrier     uint16 = 0x010a
	MethodUneven      uint16 = 0x010b
	MethodRemoveAll   uint16 = 0x010c
	MethodOnBehalf    uint16 = 0x010d
	MethodPropagate   uint16 = 0x010e
	MethodDrain       uint16 = 0x010f
	MethodHeartbeats  uint16 = 0x0116
	// Every node answers these itself.
	MethodWho         uint16 = 0x0110
	MethodUsage       uint16 = 0x0111
	MethodApplied     uint16 = 0x0112
	MethodReach       uint16 = 0x0113
	MethodLacks       uint16 = 0x0114
	MethodStopping    uint16 = 0x0115
	MethodLastCommand uint16 = 0x0117
)

// Statuses of the answers.
const (
	StatusDone      uint16 = 0
	StatusElsewhere uint16 = 1 // this node does not lead; the body names the leader, if known
	StatusFailed    uint16 = 2 // the body is a Failure
)

const (
	// RetryPause is the time between two attempts to reach the leader.
	RetryPause = 10 * time.Millisecond
	// CallTimeout bounds the calls that a node makes on its own behalf.
	CallTimeout = 10 * time.Second
)

// Call runs a function on the leader, wherever that is, and retries until a leader answers or
// ctx ends. After a success, View is at least as new as the leader's was.
type Call[Q, A any] func(context.Context, Q) (A, error)

// None is an empty request or answer.
type None struct{}

type handler func(ctx context.Context, body []byte) (answer any, err error)

// reply is an answer with the index that the leader had applied.
type reply struct {
	Index  uint64          `json:"index"`
	Answer json.RawMessage `json:"answer"`
}

// Register serves a method with atLeader, which must be idempotent, and returns the Call
// for it. All methods must be registered before the first Serve.
func Register[Q, A any](r *Raft, method uint16, atLeader func(context.Context, Q) (A, error)) Call[Q, A] {
	r.handlers[method] = func(ctx context.Context, body []byte) (any, error) {
		var q Q
		if err := json.Unmarshal(body, &q); err != nil {
			return nil, fmt.Errorf("request can't be read: %w", err)
		}
		return atLeader(ctx, q)
	}
	return func(ctx context.Context, q Q) (A, error) {
		var hint protocol.NodeID
		for {
			var answer, none A
			var err error
			if r.config.Network == nil || r.Leads() {
				answer, err = atLeader(ctx, q)
			} else {
				hint, err = r.askLeader(ctx, hint, method, q, &answer)
			}
			switch {
			case err == nil:
				return answer, nil
			case r.Err() != nil:
				return none, r.Err() // raft's own errors don't wrap the store's
			case !IsRetriable(err):
				return none, err
			}
			if err := r.Pause(ctx, RetryPause, err); err != nil {
				return none, err
			}
		}
	}
}

// RegisterAction is Register for a method that answers with nothing but an error.
func RegisterAction[Q any](r *Raft, method uint16, atLeader func(context.Context, Q) error) func(context.Context, Q) error {
	call := Register(r, method, func(ctx context.Context, q Q) (None, error) { return None{}, atLeader(ctx, q) })
	return func(ctx context.Context, q Q) error {
		_, err := call(ctx, q)
		return err
	}
}

// Serve answers another node's Call.
func (r *Raft) Serve(ctx context.Context, method uint16, body []byte) (uint16, []byte) {
	if report := r.reports[method]; report != nil {
		return report()
	}
	switch method {
	case MethodApplied:
		return r.serveApplied(ctx, body)
	case MethodLacks:
		return r.serveLacks(body)
	case MethodStopping:
		return r.serveStopping(body)
	}
	handle := r.handlers[method]
	switch {
	case handle == nil:
		return StatusFailed, Encode(Failure{Text: fmt.Sprintf("this node knows no request %#x; it may be of an older version", method)})
	case !r.IsOpen():
		return StatusElsewhere, nil
	case !r.Leads():
		leader, _ := r.Leader()
		return StatusElsewhere, []byte(leader)
	}
	answer, err := handle(ctx, body)
	switch {
	case IsRetriable(err):
		return StatusElsewhere, nil
	case err != nil:
		return StatusFailed, Encode(FailureOf(err))
	}
	return StatusDone, Encode(reply{r.AnnounceCommit(), Encode(answer)})
}

// Encode returns the JSON of a request or an answer. It panics if v has none.
func Encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("cluster: encode %T: %v", v, err))
	}
	return b
}

// askLeader sends a request to the leader that raft knows. Failing that it asks node, or else
// the other members in turn. It returns the node to try next.
func (r *Raft) askLeader(ctx context.Context, node protocol.NodeID, method uint16, q, answer any) (protocol.NodeID, error) {
	if leader, ok := r.Leader(); ok && leader != r.config.Node {
		node = leader
	}
	if node == "" || node == r.config.Node {
		others := r.config.Addresses.Others(r.config.Node)
		if len(others) == 0 {
			return "", fmt.Errorf("%w, and no other node is known", ErrNotLeader)
		}
		node = others[int(r.nextPeer.Add(1))%len(others)]
	}
	method, request := r.encodeRequest(ctx, method, q)
	status, body, err := r.config.Network.Ask(ctx, node, method, request)
	switch {
	case err != nil:
		return "", fmt.Errorf("%w: ask %s: %w", ErrNotLeader, node, err)
	case status == StatusElsewhere:
		return protocol.NodeID(body), ErrNotLeader
	case status == StatusDone:
		var got reply
		if err = json.Unmarshal(body, &got); err == nil {
			err = json.Unmarshal(got.Answer, answer)
		}
		if err != nil {
			return "", fmt.Errorf("answer of %s can't be read: %w", node, err)
		}
		return node, r.AwaitApplied(ctx, got.Index)
	}
	var f Failure
	if err := json.Unmarshal(body, &f); err != nil || status != StatusFailed {
		return "", fmt.Errorf("answer of %s can't be read (status %d)", node, status)
	}
	return node, f.Err()
}

// Pause waits before a retry. It returns an error if ctx ends, the metadata fails or the node
// stops. cause is the error of the last attempt.
func (r *Raft) Pause(ctx context.Context, d time.Duration, cause error) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: %w (last attempt: %w)", ErrUnavailable, ctx.Err(), cause)
	case <-r.Failed():
		return r.Err()
	case <-r.life.Done():
		return ErrStopped
	}
}
