package cli

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
	"github.com/millrace/millrace/mirror"
)

// mirrorFlags are the flags of the commands that change mirrors.
type mirrorFlags struct {
	apiCall
	request mirror.Request
}

func (q *mirrorFlags) addFlags(cmd *cobra.Command, t *terminal.Terminal) {
	q.apiCall.addFlags(cmd, t)
	q.DefaultTimeout(cmd, remote.LogTimeout)
}

func (q *mirrorFlags) addSelection(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&q.request.Streams, "stream", nil, "only this stream or super stream; may be repeated")
	cmd.Flags().StringVar(&q.request.VHost, "vhost", "", "only this virtual host, if the feed follows a whole cluster; without a feed the default is /")
}

// change sends the request, and prints a row for each stream. done says what happens to one.
func (q *mirrorFlags) change(cmd *cobra.Command, call, done string) error {
	var outcomes []mirror.Outcome
	if err := q.Call(cmd.Context(), "POST", mirror.Path+"/"+call, q.request, &outcomes); err != nil {
		return err
	}
	out := output.NewListing(output.Left("STREAM"), output.Left("VHOST"), output.Left("RESULT"))
	for _, o := range outcomes {
		out.Add(o, o.Stream, o.VHost, cmp.Or(o.Error, done))
	}
	return q.conclude(out, outcomes, done)
}

// conclude prints one row for each outcome and a summary. It returns an error if any outcome is a failure.
func (q *mirrorFlags) conclude(out *output.Listing, outcomes []mirror.Outcome, done string) error {
	failed := 0
	for _, o := range outcomes {
		if o.Error != "" {
			failed++
		}
	}
	if err := printWithSummary(&q.apiCall, out, fmt.Sprintf("%s %s", output.Plural(len(outcomes)-failed, "stream"), done)); err != nil {
		return err
	}
	if failed > 0 {
		return terminal.Fail(terminal.Failed, "it has failed for %s", output.Plural(failed, "stream")).Suggest("millrace mirror status", "run the command again")
	}
	return nil
}

func mirrorResume(t *terminal.Terminal) *cobra.Command {
	var q mirrorFlags
	cmd := &cobra.Command{
		Use: "resume FEED", Short: "let overtaken or diverged mirrors try again, and accept deletions", Args: command.Arguments(1, 1),
		Long: `A mirror stops if its source has deleted messages that it lacks (overtaken), or no longer has its
messages (diverged). This command compares again, and the mirror stops again if the cause lasts.

--accept gap continues an overtaken mirror at the source's first message. The deleted messages are
missing for good. To copy a diverged stream anew, delete its mirror with millrace stream delete.

Without --stream, --vhost and --accept gap it also accepts the deletions that millrace mirror status lists.`,
		Example: command.Examples("millrace mirror resume old --stream orders --accept gap", ""),
	}
	q.addFlags(cmd, t)
	q.addSelection(cmd)
	command.AddAccept(cmd, command.Override{Kind: admin.FindingGap, Alias: "accept-gap", Given: &q.request.AcceptGap, Meaning: "mirrors skip the messages that the source has deleted"})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q.request.Feed = args[0]
		return resumeFeed(cmd, &q)
	}
	return cmd
}

func mirrorPasswd(t *terminal.Terminal) *cobra.Command {
	var q apiCall
	var s sourceFlags
	cmd := &cobra.Command{
		Use: "passwd FEED", Short: "change the password with which a feed logs in", Args: command.Arguments(1, 1),
		Long:    `Change the password on the source first. The feed tries the new one, and keeps the old one if that fails.`,
		Example: command.Examples("millrace mirror passwd dr --from-password-file pw", ""),
	}
	q.addFlags(cmd, t)
	q.DefaultTimeout(cmd, remote.LogTimeout)
	cmd.Flags().StringVar(&s.passwordFile, "from-password-file", "", "file that holds the source's password (or MILLRACE_FROM_PASSWORD itself)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := s.readSecrets(t); err != nil {
			return err
		}
		if err := q.Call(cmd.Context(), "POST", mirror.Path+"/password", mirror.NewPassword{Feed: args[0], Password: s.feed.Password}, nil); err != nil {
			return err
		}
		return q.done(map[string]string{"feed": args[0]}, "changed the password of feed %s", shell.Visible(args[0]))
	}
	return cmd
}

func mirrorDelete(t *terminal.Terminal) *cobra.Command {
	var q mirrorFlags
	cmd := &cobra.Command{
		Use: "delete FEED", Short: "end a feed, and keep its mirrors", Args: command.Arguments(1, 1),
		Long: `Ends a feed and forgets its login. Its mirrors stay read-only. A new feed continues them, which is
how to change an address or a user. millrace mirror promote --force opens them to publishers.`,
		Example: command.Examples("millrace mirror delete old", ""),
	}
	q.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q.request.Feed = args[0]
		return q.change(cmd, "delete", "detached")
	}
	return cmd
}
