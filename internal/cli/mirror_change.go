package cli

import (
	"cmp"
	"fmt"
	"math"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli/command"
	"github.com/millrace/millrace/internal/cli/output"
	"github.com/millrace/millrace/internal/cli/remote"
	"github.com/millrace/millrace/internal/cli/terminal"
	"github.com/millrace/millrace/node/mirror"
)

// mirrorFlags are the flags of the commands that change mirrors.
type mirrorFlags struct {
	apiFlags
	request mirror.Request
}

func (q *mirrorFlags) addFlags(cmd *cobra.Command, t *terminal.Terminal) {
	q.apiFlags.addFlags(cmd, t)
	q.DefaultTimeout(cmd, remote.LogTimeout)
}

func (q *mirrorFlags) addSelection(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&q.request.Streams, "stream", nil, "only this stream or super stream; may be repeated")
}

// change sends the request, and prints a row for each stream. done says what happens to one.
func (q *mirrorFlags) change(cmd *cobra.Command, call, done string) error {
	var outcomes []mirror.Outcome
	if err := q.Call(cmd.Context(), "POST", mirror.Path+"/"+call, q.request, &outcomes); err != nil {
		return err
	}
	out, failed := output.NewListing(output.Left("STREAM"), output.Left("VHOST")), 0
	if call == "promote" {
		out.Columns = append(out.Columns, output.Right("NEXT").Named("next_offset"), output.Right("CONTINUES AT").Named("continues_at"))
	}
	out.Columns = append(out.Columns, output.Left("RESULT"))
	for _, o := range outcomes {
		cells := []any{o.Stream, o.VHost}
		if o.Error != "" {
			failed++
		}
		if call == "promote" && o.Error != "" {
			cells = append(cells, output.Unknown, output.Unknown)
		} else if call == "promote" {
			cells = append(cells, output.CountCell(o.Next), output.CountCell(max(o.Next, o.ContinuesAt)))
		}
		if o.Warning != "" && o.Error == "" {
			_, _ = terminal.Fprintf(q.Terminal.Err, "warning: %q: %s\n", o.Stream, o.Warning)
		}
		out.Add(o, append(cells, cmp.Or(o.Error, done))...)
	}
	if err := printWithSummary(&q.apiFlags, out, fmt.Sprintf("%s %s", output.Plural(len(outcomes)-failed, "stream"), done)); err != nil {
		return err
	}
	if failed > 0 {
		return terminal.Fail(terminal.Failed, "it has failed for %s", output.Plural(failed, "stream")).Suggest("millrace mirror status", "run the command again")
	}
	return nil
}

func mirrorPromote(t *terminal.Terminal) *cobra.Command {
	var q mirrorFlags
	cmd := &cobra.Command{
		Use: "promote [FEED]", Short: "make mirrors ordinary streams", Args: command.Arguments(0, 1),
		Long: `Opens mirrors to publishers. Stop the source's publishers and consumers first. The command compares
each mirror with its source twice, 2 s apart, and promotes none if one differs or still changes.
NEXT is the end of the copy, and CONTINUES AT the offset of the first own message.
A feed ends with its last mirror.

--force skips the comparison. The stream then lacks the uncopied messages. New ones follow a hole
of at least 10^11 offsets, so that running consumers miss none. Undoing a demotion leaves no hole.
Without FEED the command takes the mirrors in --vhost that have no feed, and needs --force.`,
		Example: command.Examples(
			"millrace mirror promote old --dry-run", "compare, and change nothing",
			"millrace mirror promote old", "a planned move",
			"millrace mirror promote dr --force", "the source is gone"),
	}
	q.addFlags(cmd, t)
	q.addSelection(cmd)
	cmd.Flags().StringVar(&q.request.VHost, "vhost", "/", "without FEED: the virtual host")
	cmd.Flags().BoolVar(&q.request.Force, "force", false, "do not compare with the source")
	cmd.Flags().BoolVar(&q.request.NoHole, "no-hole", false, "continue at NEXT; consumers that have read further on the source then skip new messages")
	cmd.Flags().BoolVar(&q.request.DryRun, "dry-run", false, "show where each stream would end, and change nothing")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if q.request.Feed = strings.Join(args, ""); q.request.Feed == "" && !q.request.Force {
			return terminal.Usage("name a feed").Suggest("millrace mirror list", "--force    promotes the mirrors without a feed")
		}
		if q.request.DryRun {
			return q.change(cmd, "promote", "would be promoted")
		}
		return q.change(cmd, "promote", "promoted")
	}
	return cmd
}

func mirrorResume(t *terminal.Terminal) *cobra.Command {
	var q mirrorFlags
	cmd := &cobra.Command{
		Use: "resume FEED", Short: "let overtaken or diverged mirrors try again, and accept deletions", Args: command.Arguments(1, 1),
		Long: `A mirror stops if its source has deleted messages that it lacks (overtaken), or no longer has its
messages (diverged). This command compares again, and the mirror stops again if the cause lasts.

--accept-gap continues an overtaken mirror at the source's first message. The deleted messages are
missing for good. To copy a diverged stream anew, delete its mirror with millrace stream delete.

For a feed with --all it also accepts the deletions that millrace mirror status lists, unless --stream or --vhost is given.`,
		Example: command.Examples("millrace mirror resume old --stream orders --accept-gap", ""),
	}
	q.addFlags(cmd, t)
	q.addSelection(cmd)
	cmd.Flags().StringVar(&q.request.VHost, "vhost", "", "for a feed of a whole cluster: only this virtual host")
	cmd.Flags().BoolVar(&q.request.AcceptGap, "accept-gap", false, "do without the messages that the source has deleted")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q.request.Feed = args[0]
		return resumeFeed(cmd, &q)
	}
	return cmd
}

func mirrorDelete(t *terminal.Terminal) *cobra.Command {
	var q mirrorFlags
	cmd := &cobra.Command{
		Use: "delete FEED", Short: "end a feed, and keep its mirrors", Args: command.Arguments(1, 1),
		Long: `Ends a feed and forgets its login. Its mirrors stay read-only. A new feed continues them, which is
how to change an address or a password. millrace mirror promote --force opens them to publishers.`,
		Example: command.Examples("millrace mirror delete old", ""),
	}
	q.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q.request.Feed = args[0]
		return q.change(cmd, "delete", "detached")
	}
	return cmd
}

func streamDemote(t *terminal.Terminal) *cobra.Command {
	var q mirrorFlags
	cmd := &cobra.Command{
		Use: "demote NAME...", Short: "make streams read-only, for a switch to another cluster", Args: command.Arguments(1, math.MaxInt),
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
