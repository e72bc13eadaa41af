package cli

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// placementFlags are the flags of the commands that add, remove or move replicas.
type placementFlags struct {
	vhostCall
	wait  bool
	added string // the node that gets a replica, if any
}

func (c *placementFlags) addFlags(cmd *cobra.Command, t *terminal.Terminal) {
	c.vhostCall.addFlags(cmd, t)
	cmd.Flags().BoolVar(&c.wait, "wait", false, "wait until it is done, at most --wait-timeout")
	cmd.Flags().Duration("wait-timeout", time.Hour, "how long --wait waits")
}

// do requests a change. With --wait it polls until done returns true.
func (c *placementFlags) do(cmd *cobra.Command, t *terminal.Terminal, method, stream, path string, done func([]admin.Replica) (bool, string)) error {
	var list []admin.Replica
	at := remote.StreamPath(c.vhost, stream) + "/replicas"
	if err := c.Call(cmd.Context(), method, at+path, nil, &list); err != nil {
		return err
	}
	if c.wait {
		timeout, err := cmd.Flags().GetDuration("wait-timeout")
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
		defer cancel()
		fetch := func(ctx context.Context) (now []admin.Replica, err error) {
			err = c.Call(ctx, "GET", at, nil, &now)
			if _, there := replicaOn(now, c.added); err == nil && c.added != "" && !there {
				err = terminal.Fail(terminal.Failed, "the new replica on %s was removed before the change was done", c.added)
			}
			return now, err
		}
		if list, err = poll(ctx, t, fetch, done); err != nil {
			return err
		}
	}
	return c.printReplicas(list)
}

func replicaOn(list []admin.Replica, node string) (admin.Replica, bool) {
	at := slices.IndexFunc(list, func(r admin.Replica) bool { return r.Node == node })
	if at < 0 {
		return admin.Replica{}, false
	}
	return list[at], true
}

// untilVoter is the --wait condition that the node's replica is a voter.
func untilVoter(node string) func([]admin.Replica) (bool, string) {
	return func(list []admin.Replica) (bool, string) {
		r, _ := replicaOn(list, node)
		behind := ""
		if r.Behind != nil {
			behind = fmt.Sprintf(", %d chunks behind", *r.Behind)
		}
		return r.Voter, fmt.Sprintf("%s is %s%s", node, cmp.Or(r.State, "not there yet"), behind)
	}
}

// untilRemoved is the --wait condition that the node has no replica.
func untilRemoved(node string) func([]admin.Replica) (bool, string) {
	return func(list []admin.Replica) (bool, string) {
		r, there := replicaOn(list, node)
		return !there, fmt.Sprintf("the replica on %s is still there (%s)", node, r.State)
	}
}

func replicaAdd(t *terminal.Terminal) *cobra.Command {
	var c placementFlags
	cmd := &cobra.Command{
		Use: "add STREAM NODE", Short: "give a stream a replica on one more node", Args: command.Arguments(2, 2),
		Long: `The leader fills the new replica while the stream stays available. The replica votes in
confirms and elections once it has caught up. The command refuses (exit 7) while another
replica of the stream catches up or is removed, or if the node is down or drained. The
stream's replication factor rises with it, unless the replica was missing.`,
		Example: command.Examples("millrace replica add orders n4", "", "millrace replica add orders n4 --wait", "wait until it has caught up"),
	}
	c.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c.added = args[1]
		return c.do(cmd, t, "PUT", args[0], "/"+url.PathEscape(args[1]), untilVoter(args[1]))
	}
	return cmd
}

func replicaRemove(t *terminal.Terminal) *cobra.Command {
	var c placementFlags
	var yes bool
	cmd := &cobra.Command{
		Use: "remove STREAM NODE", Short: "remove a stream's replica from a node", Args: command.Arguments(2, 2),
		Long: `The node may run or be lost permanently. If the replica leads, another one takes over first.
The command refuses (exit 7) unless most of the other replicas answer, are in sync, and have
no known damage. If only one stays, the cluster first reads all its bytes. The node deletes
the replica's files, at once or when it comes back. The stream's replication factor falls
with it; millrace replica move keeps it. Removing the new replica of a move before it has
caught up cancels the move: the old replica stays.`,
		Example: command.Examples("millrace replica remove orders n3", "asks for the stream's name first", "millrace replica remove orders n3 --yes --wait", "in scripts"),
	}
	c.addFlags(cmd, t)
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !yes {
			if err := terminal.Confirm(t, terminal.Sprintf("This deletes the replica of %s on %s.", args[0], args[1]), args[0]); err != nil {
				return err
			}
		}
		return c.do(cmd, t, "DELETE", args[0], "/"+url.PathEscape(args[1]), untilRemoved(args[1]))
	}
	return cmd
}

func replicaMove(t *terminal.Terminal) *cobra.Command {
	var c placementFlags
	cmd := &cobra.Command{
		Use: "move STREAM FROM TO", Short: "move a replica to another node", Args: command.Arguments(3, 3),
		Long: `Adds a replica on TO, and removes the one on FROM once the new one has caught up. So the
stream never has fewer replicas than before. FROM may be lost permanently. The command
refuses (exit 7) if too few healthy replicas would remain.`,
		Example: command.Examples("millrace replica move orders n1 n4 --wait", "wait until the replica on n1 is removed"),
	}
	c.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c.added = args[2]
		path := "/" + url.PathEscape(args[2]) + "?instead=" + url.QueryEscape(args[1])
		return c.do(cmd, t, "PUT", args[0], path, func(list []admin.Replica) (bool, string) {
			if ok, missing := untilVoter(args[2])(list); !ok {
				return false, missing
			}
			return untilRemoved(args[1])(list)
		})
	}
	return cmd
}

func replicaTransfer(t *terminal.Terminal) *cobra.Command {
	var q vhostCall
	cmd := &cobra.Command{
		Use: "transfer STREAM NODE", Short: "move a stream's leader to another node", Args: command.Arguments(2, 2),
		Long: `The leader commits all its messages before NODE takes over, so nothing is lost. NODE must
have a voting replica. The leader is then pinned: automatic rebalancing leaves it on
NODE, and brings it back after a restart or a drain. millrace replica unpin ends that.`,
		Example: command.Examples("millrace replica transfer orders n2", ""),
	}
	q.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var s admin.Stream
		if err := q.Call(cmd.Context(), "PUT", remote.StreamPath(q.vhost, args[0])+"/leader", admin.LeaderRequest{Node: args[1]}, &s); err != nil {
			return err
		}
		return q.done(s, "%s leads %s\n", cmp.Or(s.Leader, "nobody yet"), s.Name)
	}
	return cmd
}

func replicaUnpin(t *terminal.Terminal) *cobra.Command {
	var q vhostCall
	cmd := &cobra.Command{
		Use: "unpin STREAM", Short: "let automatic rebalancing move a transferred leader again", Args: command.Arguments(1, 1),
		Example: command.Examples("millrace replica unpin orders", ""),
	}
	q.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := q.Call(cmd.Context(), "DELETE", remote.StreamPath(q.vhost, args[0])+"/pin", nil, nil); err != nil {
			return err
		}
		return q.done(map[string]string{"unpinned": args[0]}, "the leader of %s is not pinned\n", args[0])
	}
	return cmd
}
