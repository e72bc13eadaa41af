package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/node"
)

// resetTimeout is longer than a node waits for the metadata, so that its reason arrives.
const resetTimeout = 15 * time.Second

func userReset(t *terminal.Terminal) *cobra.Command {
	var dir, format string
	var secret newSecret
	cmd := &cobra.Command{
		Use: "reset NAME", Short: "set a lost password through a node's data directory", Args: command.Arguments(1, 1),
		Long: `Gives a user another password without a login. Run it on the machine of any running node,
as root or as the node's user: the right to write to the data directory replaces the login.
If no administrator can log in, the user also becomes one.`,
		Example: command.Examples("millrace user reset admin --data-dir /var/lib/millrace", "asks for the password"),
	}
	cmd.Flags().StringVar(&dir, "data-dir", dataDirOf(t), "the running node's folder (MILLRACE_DATA__DIR)")
	secret.addFileFlag(cmd)
	command.AddFormat(cmd, &format)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		password, err := secret.password(t)
		if err != nil {
			return err
		}
		hash, err := admin.Secret{Password: password, Scram: password != ""}.Stored() // the node keeps only the keys that the user has
		if err != nil || hash == "" {
			return terminal.Usage("%w", cmp.Or(err, errors.New("the new password is empty")))
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), resetTimeout)
		defer cancel()
		promoted, err := node.ResetPassword(ctx, dir, args[0], hash)
		if err != nil {
			return resetProblem(err, dir)
		}
		return output.PrintOne(t.Out, format, map[string]any{"changed": args[0], "made_administrator": promoted}, func(w io.Writer) error {
			text := "%s has another password\n"
			if promoted {
				text = "%s has another password, and is an administrator now, because no other one could log in\n"
			}
			_, err := terminal.Fprintf(w, text, args[0])
			return err
		})
	}
	return cmd
}

func resetProblem(err error, dir string) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return terminal.Fail(terminal.NotFound, "%s is not a node's data directory: %w", dir, err).Suggest("--data-dir FOLDER    the node's data.dir")
	case errors.Is(err, fs.ErrPermission):
		return terminal.Fail(terminal.NotAllowed, "the data directory can't be written: %w", err).Suggest("run the command as root or as the node's user")
	case errors.Is(err, node.ErrResetUnanswered):
		return terminal.Fail(terminal.Unreachable, "%w in %s", err, dir).
			Because("the node must run, and have a quorum").Suggest("millrace check ready")
	}
	return terminal.Fail(terminal.Failed, "the reset has failed: %w", err)
}
