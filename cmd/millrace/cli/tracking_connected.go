package cli

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// disconnectWait gives a node time to notice that a script has just stopped the consumer.
const disconnectWait = time.Second

// connectedGuard refuses to change the offset of a connected consumer, which would store its own again.
type connectedGuard struct{ force bool }

func (g *connectedGuard) addFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&g.force, "force", false, "change the offset even though its consumer is connected")
}

// check takes a nil super for a plain stream.
func (g *connectedGuard) check(ctx context.Context, q *vhostCall, stream string, super *admin.SuperStream, name string) error {
	streams := []string{stream}
	if super != nil {
		streams = nil
		for _, p := range partitionsOf(super) {
			streams = append(streams, p.Name)
		}
	}
	if g.force || !q.isSubscribed(ctx, streams, name) {
		return nil
	}
	select {
	case <-time.After(disconnectWait):
	case <-ctx.Done():
		return ctx.Err()
	}
	if !q.isSubscribed(ctx, streams, name) {
		return nil
	}
	return terminal.Fail(terminal.Conflict, "the consumer %q is connected", name).
		Because("it would not move, and its next store would undo this change").
		Suggest("stop the consumer first", "--force    if it is stuck and stores nothing; restart it afterwards")
}

// isSubscribed reports false if the look-up fails, so that a node that is down does not block the change.
func (q *vhostCall) isSubscribed(ctx context.Context, streams []string, name string) bool {
	var all admin.Across[admin.Consumer]
	_ = q.Call(ctx, "GET", "/api/v1/consumers", nil, &all)
	return slices.ContainsFunc(all.Items, func(c admin.Consumer) bool {
		return c.VHost == q.vhost && c.Reference == name && slices.Contains(streams, c.Stream)
	})
}
