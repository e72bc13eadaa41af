package metaraft

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/millrace/millrace/replication/protocol"
)

// RegisterReport serves a method that every node answers about itself, and returns the function
// that asks one node once. All methods must be registered before the first Serve.
func RegisterReport[A any](r *Raft, method uint16, here func() (A, error)) func(context.Context, protocol.NodeID) (A, error) {
	r.reports[method] = func() (uint16, []byte) {
		answer, err := here()
		if err != nil {
			return StatusFailed, Encode(FailureOf(err))
		}
		return StatusDone, Encode(answer)
	}
	return func(ctx context.Context, node protocol.NodeID) (answer A, err error) {
		if node == r.config.Node {
			return here()
		}
		if r.config.Network == nil {
			return answer, fmt.Errorf("%w: this node has no link to %s", ErrUnavailable, node)
		}
		switch status, body, err := r.config.Network.Ask(ctx, node, method, nil); {
		case err != nil:
			return answer, fmt.Errorf("ask %s: %w", node, err)
		case status != StatusDone:
			return answer, fmt.Errorf("%s answers with status %d: %s", node, status, body)
		default:
			err = json.Unmarshal(body, &answer)
			return answer, err
		}
	}
}
