package cli

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// groupQuery asks for groups of single active consumers.
type groupQuery struct {
	vhostCall
	stream, group string
}

func (q *groupQuery) addFlags(cmd *cobra.Command, t *terminal.Terminal) {
	q.vhostCall.addFlags(cmd, t)
	command.AnyVHost(cmd)
	cmd.Flags().StringVar(&q.group, "group", "", "only groups of this name")
	cmd.Flags().StringVar(&q.stream, "stream", "", "only on this stream or super stream")
}

func (q *groupQuery) ask(ctx context.Context, cmd *cobra.Command) (groups []admin.Group, err error) {
	with := url.Values{}
	if cmd.Flags().Changed("vhost") {
		with.Set("vhost", q.vhost)
	}
	selected, err := q.streamFilter(ctx, q.stream)
	if err != nil {
		return nil, err
	}
	if err := q.Call(ctx, "GET", "/api/v1/groups?"+with.Encode(), nil, &groups); err != nil {
		return nil, err
	}
	groups = slices.DeleteFunc(groups, func(g admin.Group) bool { return !selected(g.VHost, g.Stream) })
	return slices.DeleteFunc(groups, func(g admin.Group) bool { return q.group != "" && g.Name != q.group }), nil
}

func consumerGroups(t *terminal.Terminal) *cobra.Command {
	var q groupQuery
	cmd := &cobra.Command{
		Use: "groups", Short: "list consumer groups (single active consumer)", Args: command.Arguments(0, 0),
		Long: `Lists consumer groups. The members of a group read one stream under one name, from any
node, and one of them is active at a time. If it disconnects, the group fails over to
another member. consumer list -o wide says why each is active or waits.`,
		Example: command.Examples(
			"millrace consumer groups", "all virtual hosts",
			"millrace consumer groups --stream orders -o json", "with every member"),
	}
	q.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		groups, err := q.ask(cmd.Context(), cmd)
		if err != nil {
			return err
		}
		return q.printGroups(groups)
	}
	return cmd
}

func (l *apiCall) printGroups(groups []admin.Group) error {
	out := output.NewListing(output.Left("GROUP"), output.Left("STREAM"), output.Right("PARTITION"), output.Right("MEMBERS"), output.Left("ACTIVE"), output.Left("NODE"), output.Wide(output.Left("VHOST")), output.Left("CLIENT"))
	for _, g := range groups {
		partition := "-"
		active := "-"
		node := "-"
		client := "-"
		if g.Partition != nil {
			partition = strconv.Itoa(*g.Partition)
		}
		for _, m := range g.Members {
			if m.Role == "active" && (m.Reach == "connected" || active == "-") {
				active = m.Connection
				node = m.Node
				client = cmp.Or(m.ConnectionName, "-")
			}
		}
		out.Add(g, g.Name, g.Stream, partition, strconv.Itoa(len(g.Members)), active, node, g.VHost, client)
	}
	return l.print(out)
}

func consumerActivate(t *terminal.Terminal) *cobra.Command {
	var q vhostCall
	cmd := &cobra.Command{
		Use: "activate STREAM CONSUMER", Short: "choose the active member of a consumer group again", Args: command.Arguments(2, 2),
		Long: `Makes the next member of a group active if the last one was told to stop and does not
answer. The last one gets no messages meanwhile. If a member is active already, nothing
changes.`,
		Example: command.Examples("millrace consumer activate orders billing", "billing is the name that its consumers share"),
	}
	q.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var g admin.Group
		if err := q.Call(cmd.Context(), "POST", remote.StreamPath(q.vhost, args[0])+"/groups/activate", admin.ActivateGroup{Group: args[1]}, &g); err != nil {
			return q.orSuper(cmd.Context(), args[0], err, func(super *admin.SuperStream) error { return q.activateSuper(cmd.Context(), super, args[1]) })
		}
		return q.printGroups([]admin.Group{g})
	}
	return cmd
}

func (q *vhostCall) activateSuper(ctx context.Context, super *admin.SuperStream, name string) error {
	var groups []admin.Group
	for _, p := range partitionsOf(super) {
		var g admin.Group
		switch err := q.Call(ctx, "POST", remote.StreamPath(p.VHost, p.Name)+"/groups/activate", admin.ActivateGroup{Group: name}, &g); {
		case err == nil:
			groups = append(groups, g)
		case !isMissing(err):
			return q.stoppedAt(p.Name, len(groups), err)
		}
	}
	if len(groups) == 0 {
		return terminal.Fail(terminal.NotFound, "no partition of %q has a group %q", super.Name, name).Suggest("millrace consumer groups")
	}
	return q.printGroups(groups)
}
