package cli

import (
	"errors"
	"fmt"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func userImport(t *terminal.Terminal) *cobra.Command {
	var l apiCall
	cmd := &cobra.Command{
		Use: "import FILE", Short: "import RabbitMQ's users, permissions and virtual hosts", Args: command.Arguments(1, 1),
		Long: `Imports users, permissions and virtual hosts from RabbitMQ's exported definitions.
Existing users and virtual hosts stay as they are, and permissions are set, so you can
repeat an import. The exit code is 1 if one of them is skipped.

millrace import definitions also imports streams, quotas and policies.`,
		Example: command.Examples("rabbitmqctl export_definitions definitions.json", "on a RabbitMQ node",
			"millrace user import definitions.json", ""),
	}
	l.addFlags(cmd, t)
	l.DefaultTimeout(cmd, remote.LogTimeout)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		report, err := l.importFile(cmd.Context(), args[0], url.Values{"access_only": {"true"}})
		if err != nil {
			return err
		}
		var done importCounts
		for _, e := range report.Entries {
			done.count(&e)
			if e.Reason != "" {
				fmt.Fprintln(t.Err, e.Outcome, e)
			}
		}
		err = l.done(done, "made %s and %s, set %s; %d were there already\n",
			output.Plural(done.VHosts, "virtual host"), output.Plural(done.Users, "user"), output.Plural(done.Permissions, "permission"), done.Present)
		return errors.Join(err, incomplete(report))
	}
	return cmd
}
