package cli

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func publisherCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("publisher", "list publishers",
		command.Examples(
			"millrace publisher list", "every publisher that is declared, on any node",
			"millrace publisher list --stream orders", "those of one stream"),
		publisherList(t))
}

func publisherList(t *terminal.Terminal) *cobra.Command {
	var c clientFlags
	var stream string
	cmd := &cobra.Command{
		Use: "list", Short: "list the publishers that are declared, on all nodes", Args: command.Arguments(0, 0),
		Long: `Lists the publishers on all nodes, with the messages that each has sent since it was
declared. A sub-batch counts as one message. Exits with 8 if a node does not answer.`,
		Example: command.Examples("millrace publisher list", "", "millrace publisher list --stream orders -o json", "for scripts"),
	}
	c.addFlags(cmd, t)
	cmd.Flags().StringVar(&stream, "stream", "", "only this stream or super stream")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		selected, err := c.streamFilter(cmd.Context(), stream)
		if err != nil {
			return err
		}
		out := output.NewListing(output.Left("PUBLISHER").Formerly("REFERENCE"), output.Left("STREAM"), output.Left("NODE"), output.Left("CONNECTION"), output.Right("PUBLISHED"),
			output.Right("CONFIRMED"), output.Right("REFUSED"), output.Wide(output.Left("USER")), output.Wide(output.Left("VHOST")), output.Wide(output.Right("ID")))
		listed := map[admin.Subject]bool{}
		defer c.noteProblems(cmd.Context(), listed)
		return printClients(cmd, &c, "publishers", out, func(p admin.Publisher) []any {
			if c.excludes(cmd, p.VHost) || !selected(p.VHost, p.Stream) {
				return nil
			}
			listed[admin.Subject{VHost: p.VHost, Stream: p.Stream, Publisher: p.Reference}] = true
			return []any{cmp.Or(p.Reference, "-"), p.Stream, p.Node, p.Connection, output.Count(p.Published), output.Count(p.Confirmed), output.Count(p.Refused),
				p.User, p.VHost, fmt.Sprint(p.ID)}
		})
	}
	return cmd
}
