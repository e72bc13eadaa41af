package cli

import (
	"cmp"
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
	if g.force {
		return nil
	}
	if names := q.subscribedNames(ctx, streams); !names[name] {
		if names[""] {
			q.note("a subscription without a name reads %q; if that is %q, stop it and repeat this command, because its next store undoes the change", stream, name)
		}
		return nil
	}
	select {
	case <-time.After(disconnectWait):
	case <-ctx.Done():
		return ctx.Err()
	}
	if !q.subscribedNames(ctx, streams)[name] {
		return nil
	}
	return terminal.Fail(terminal.Conflict, "the consumer %q is connected", name).
		Because("it would not move, and its next store would undo this change").
		Suggest("stop the consumer first", "--force    if it is stuck and stores nothing; restart it afterwards")
}

// subscribedNames finds none if the look-up fails, so that a node that is down does not block the change.
func (q *vhostCall) subscribedNames(ctx context.Context, streams []string) map[string]bool {
	var all admin.Across[admin.Consumer]
	_ = q.Call(ctx, "GET", "/api/v1/consumers", nil, &all)
	names := map[string]bool{}
	for _, c := range all.Items {
		if c.VHost == q.vhost && slices.Contains(streams, c.Stream) {
			names[cmp.Or(c.Reference, c.ImpliedReference)] = true
		}
	}
	return names
}
