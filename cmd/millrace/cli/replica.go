package cli

import (
	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func replicaCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("replica", "look after the copies of a stream",
		command.Examples(
			"millrace replica list orders", "their nodes and progress",
			"millrace replica count orders 5", "keep five from now on",
			"millrace replica add orders n4 --wait", "add a replica and wait until it has caught up",
			"millrace replica move orders n1 n4", "n4 takes n1's place",
			"millrace replica transfer orders n2", "have n2 lead the stream",
			"millrace replica balance --all --dry-run", "what would even out the nodes",
			"millrace replica repair orders", "fetch damaged segments from another replica"),
		replicaList(t), replicaCount(t), replicaAdd(t), replicaRemove(t), replicaMove(t), replicaTransfer(t), replicaUnpin(t), replicaBalance(t), repairCommand(t, "replica"))
}

func replicaList(t *terminal.Terminal) *cobra.Command {
	var q vhostCall
	cmd := &cobra.Command{
		Use: "list STREAM", Short: "list a stream's replicas and their progress", Args: command.Arguments(1, 1),
		Long: `Shows where a stream's replicas are, and how far each one is. A replica that COUNTS can be
part of the majority that confirms messages and elects leaders. The others are being filled
or removed. COMMITTED and BEHIND are in chunks. A "-" stands for an unknown figure.`,
		Example: command.Examples("millrace replica list orders", "", "millrace replica list orders -o name", "only the node names"),
	}
	q.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var list []admin.Replica
		if err := q.Call(cmd.Context(), "GET", remote.StreamPath(q.vhost, args[0])+"/replicas", nil, &list); err != nil {
			return err
		}
		return q.printReplicas(list)
	}
	return cmd
}

func (l *apiCall) printReplicas(list []admin.Replica) error {
	out := output.NewListing(output.Left("NODE"), output.Left("STATE"), output.Left("COUNTS"), output.Right("NEXT OFFSET"), output.Right("COMMITTED").Named("committed_lsn"),
		output.Right("BEHIND").Named("behind_chunks"), output.Right("DISK").Named("disk_bytes"), output.Right("DAMAGED").Named("damaged_segments"))
	for _, r := range list {
		counts := "no"
		if r.Voter {
			counts = "yes"
		}
		state := r.State
		if r.DiskAlarm {
			state += ", disk alarm"
		}
		out.Add(r, r.Node, state, counts, output.OptionalCell(r.NextOffset, output.CountCell), output.OptionalCell(r.CommittedLSN, output.CountCell), output.OptionalCell(r.Behind, output.CountCell), output.OptionalCell(r.DiskBytes, output.SizeCell), output.OptionalCell(r.Damaged, output.CountCell))
	}
	return l.print(out)
}
