package cli

import (
	"math"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func streamDemote(t *terminal.Terminal) *cobra.Command {
	var q mirrorFlags
	cmd := &cobra.Command{
		Use: "demote NAME...", Short: "make streams read-only, for a failover to another cluster", Args: command.Arguments(1, math.MaxInt),
		Long: `Makes streams, or the partitions of super streams, mirrors without a feed. Their publishers are
closed and refused. Promote their mirrors on the other cluster next. A feed from there then
continues these streams, and copies nothing twice. millrace mirror promote --force undoes it.`,
		Example: command.Examples("millrace stream demote orders invoices", ""),
	}
	q.addFlags(cmd, t)
	cmd.Flags().StringVar(&q.request.VHost, "vhost", "/", "virtual host")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q.request.Streams = args
		return q.change(cmd, "demote", "demoted")
	}
	return cmd
}
