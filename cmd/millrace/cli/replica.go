package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func replicaCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("replica", "manage replicas: replication factor, placement, rebalancing and repair",
		command.Examples(
			"millrace replica list orders", "their nodes and progress",
			"millrace replica count orders 5", "set the replication factor to 5",
			"millrace replica add orders n4 --wait", "add a replica and wait until it has caught up",
			"millrace replica move orders n1 n4", "n4 takes n1's place",
			"millrace replica transfer orders n2", "have n2 lead the stream",
			"millrace replica balance --all --dry-run", "preview a rebalancing",
			"millrace replica repair orders", "fetch damaged segments from another replica"),
		replicaList(t), replicaCount(t), replicaAdd(t), replicaRemove(t), replicaMove(t), replicaTransfer(t), replicaUnpin(t), replicaBalance(t), repairCommand(t, "replica"))
}

func replicaList(t *terminal.Terminal) *cobra.Command {
	var q vhostCall
	cmd := &cobra.Command{
		Use: "list STREAM", Short: "list a stream's replicas and their progress", Args: command.Arguments(1, 1),
		Long: `Shows where a stream's replicas are, and how far each one is. A VOTER can be part of the
quorum that confirms messages and elects leaders. The others are catching up or being
removed. A "-" stands for an unknown figure. A super stream is listed by partition.`,
		Example: command.Examples("millrace replica list orders", "", "millrace replica list orders -o name", "only the node names"),
	}
	q.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var list []admin.Replica
		if err := q.Call(cmd.Context(), "GET", remote.StreamPath(q.vhost, args[0])+"/replicas", nil, &list); err != nil {
			return q.orSuper(cmd.Context(), args[0], err, func(super *admin.SuperStream) error { return q.listSuperReplicas(cmd.Context(), super) })
		}
		return q.printReplicas(list)
	}
	return cmd
}

func (q *vhostCall) listSuperReplicas(ctx context.Context, super *admin.SuperStream) error {
	type partitionReplica struct {
		Stream string `json:"stream"`
		admin.Replica
	}
	out := output.NewListing(append([]output.Column{output.Left("PARTITION")}, replicaColumns...)...)
	for _, p := range partitionsOf(super) {
		var list []admin.Replica
		if err := q.Call(ctx, "GET", remote.StreamPath(p.VHost, p.Name)+"/replicas", nil, &list); err != nil {
			return err
		}
		for _, r := range list {
			out.Add(partitionReplica{p.Name, r}, append([]any{p.Name}, replicaCells(&r)...)...)
		}
	}
	return q.print(out)
}

func (l *apiCall) printReplicas(list []admin.Replica) error {
	out := output.NewListing(replicaColumns...)
	for _, r := range list {
		out.Add(r, replicaCells(&r)...)
	}
	return l.print(out)
}

var replicaColumns = []output.Column{
	output.Left("NODE"), output.Left("STATE"), output.Left("VOTER").Formerly("COUNTS"), output.Right("NEXT OFFSET"),
	output.Wide(output.Right("COMMITTED CHUNK").Formerly("COMMITTED").Named("committed_lsn")), output.Right("CHUNKS BEHIND").Formerly("BEHIND").Named("behind_chunks"),
	output.Right("DISK").Named("disk_bytes"), output.Right("DAMAGED").Named("damaged_segments"),
}

func replicaCells(r *admin.Replica) []any {
	voter := "no"
	if r.Voter {
		voter = "yes"
	}
	state := r.State
	if r.DiskAlarm {
		state += ", disk alarm"
	}
	return []any{r.Node, state, voter, output.OptionalCell(r.NextOffset, output.CountCell), output.OptionalCell(r.CommittedLSN, output.CountCell),
		output.OptionalCell(r.Behind, output.CountCell), output.OptionalCell(r.DiskBytes, output.SizeCell), output.OptionalCell(r.Damaged, output.CountCell)}
}
