package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// repairCommand is a subcommand of replica and of segment.
func repairCommand(t *terminal.Terminal, of string) *cobra.Command {
	var q replicaCall
	cmd := &cobra.Command{
		Use: "repair STREAM", Short: "repair corruption by fetching damaged segments from another replica", Args: command.Arguments(1, 1),
		Long: `Fetches the damaged segments of a stream's replicas from other replicas. A node takes a
copy only if it matches the checksums of its own segment, and keeps the damaged file in
quarantine/. The stream stays available meanwhile. Exits with 8 if something is still
damaged or a node does not answer, and with 7 if there is no other replica.`,
		Example: command.Examples(
			"millrace "+of+" repair orders", "all replicas",
			"millrace "+of+" repair orders --node n2", "only the replica on n2",
			"millrace segment verify orders", "what is damaged"),
	}
	q.addFlags(cmd, t, "all of them")
	q.DefaultTimeout(cmd, remote.LogTimeout)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var done admin.Repair
		if err := q.Call(cmd.Context(), "POST", q.withNode(remote.StreamPath(q.vhost, args[0])+"/repair"), nil, &done); err != nil {
			return err
		}
		if err := output.PrintOne(t.Out, q.format, done, func(w io.Writer) error { return printRepair(w, done) }); err != nil {
			return err
		}
		if n := len(done.Damaged); n > 0 {
			return terminal.Fail(terminal.Degraded, "still damaged: %s", output.Plural(n, "place"))
		}
		if n := len(done.Unknown); n > 0 {
			return terminal.Fail(terminal.Degraded, "not known to be intact: %s", output.Plural(n, "replica"))
		}
		return nil
	}
	return cmd
}

func printRepair(w io.Writer, done admin.Repair) error {
	for _, file := range done.Repaired {
		if _, err := terminal.Fprintf(w, "repaired %s\n", file); err != nil {
			return err
		}
	}
	for _, place := range done.Damaged {
		if _, err := terminal.Fprintf(w, "left     %s\n", place); err != nil {
			return err
		}
	}
	for _, node := range done.Unknown {
		if _, err := terminal.Fprintf(w, "unknown  %s\n", node); err != nil {
			return err
		}
	}
	if len(done.Repaired)+len(done.Damaged)+len(done.Unknown) > 0 {
		return nil
	}
	_, err := fmt.Fprintln(w, "nothing is known to be damaged; millrace segment verify reads every byte")
	return err
}
