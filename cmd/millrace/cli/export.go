package cli

import (
	"encoding/json"
	"io"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func exportCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("export", "save a cluster's definitions; stream export saves messages",
		command.Examples("millrace export definitions definitions.json", "for millrace import definitions"),
		exportDefinitions(t))
}

func exportDefinitions(t *terminal.Terminal) *cobra.Command {
	cmd := &cobra.Command{
		Use: "definitions FILE", Short: "save users, permissions, streams, exchanges and policies", Args: command.Arguments(1, 1),
		Long: `Saves the definitions in RabbitMQ's format, without messages. FILE may be - for standard output.
The file has the hashes of passwords, so only its owner may read it. With --vhost it has
one virtual host, and no users.`,
		Example: command.Examples("millrace export definitions definitions.json", "the whole cluster",
			"millrace export definitions - --vhost shop", "print one virtual host"),
	}
	var q vhostCall
	var file outFile
	q.addFlags(cmd, t)
	command.AnyVHost(cmd)
	file.addFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		// A backup's call answers from the current metadata.
		var answer struct{ Definitions json.RawMessage }
		if err := q.Call(cmd.Context(), "GET", q.withVHost(cmd, backup.Path+"catalog"), nil, &answer); err != nil {
			return err
		}
		if args[0] == "-" {
			return output.PrintJSON(t.Out, answer.Definitions)
		}
		if err := file.write(args[0], func(w io.Writer) error { return output.PrintJSON(w, answer.Definitions) }); err != nil {
			return err
		}
		return q.done(map[string]string{"file": args[0]}, "saved the definitions to %s\n", args[0])
	}
	return cmd
}
