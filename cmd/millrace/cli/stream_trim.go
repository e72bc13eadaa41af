package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/usertext"
)

func streamTrim(t *terminal.Terminal) *cobra.Command {
	var q confirmedCall
	var before string
	var all bool
	cmd := &cobra.Command{
		Use: "trim NAME --before OFFSET|@TIME | --all", Short: "delete a stream's oldest messages", Args: command.Arguments(1, 1),
		Long: `Deletes messages before an offset or a time, on all replicas. The message at that position
and all later ones stay. No new consumer gets a deleted message, but a running one may finish
those that are still on disk. Space is freed in whole units (groups of segments), and the newest
unit stays. --all ends the newest unit, and so frees the space of every message.
A super stream is trimmed in all partitions, by a time or by --all.

Offsets do not change. Stored offsets stay, but those of deleted messages expire
after tracking.grace. A replica that is down follows when it returns.`,
		Example: command.Examples(
			"millrace stream trim orders --before 5000000 --dry-run", "show what would be deleted",
			"millrace stream trim orders --before 5000000", "asks for the name first",
			"millrace stream trim orders --before @2026-11-30T10:00:00Z --yes", "in scripts",
			"millrace stream trim orders --all", "empty the stream"),
	}
	q.addFlags(cmd, t)
	cmd.Flags().StringVar(&before, "before", "", "the first offset to keep, or a past @TIME in RFC 3339 or milliseconds since 1970")
	cmd.Flags().BoolVar(&all, "all", false, "delete every message")
	q.addAccept(cmd, admin.FindingCompact, "", "it delete records of a compact topic")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		body, err := parseBefore(before, all)
		if err != nil {
			return err
		}
		body.DryRun = q.dry || !q.yes
		path := remote.StreamPath(q.vhost, args[0]) + "/trim"
		var trimmed admin.Trimmed
		if err := q.Call(cmd.Context(), "POST", path, body, &trimmed); err != nil {
			return q.orSuper(cmd.Context(), args[0], err, func(super *admin.SuperStream) error { return q.trimSuper(cmd.Context(), super, body) })
		}
		if body.DryRun && !q.dry && deletesAny(trimmed) {
			warning := terminal.Sprintf("This deletes from %s: %s.", args[0], trimText(trimmed.Deletes))
			// Delete only what the user has seen.
			body = admin.TrimRequest{BeforeOffset: new(trimmed.FirstOffset)}
			if all {
				warning += arrivalsGoToo
				body = admin.TrimRequest{All: true}
			}
			if err := q.confirm(warning, args[0]); err != nil {
				return err
			}
			if err := q.Call(cmd.Context(), "POST", path, body, &trimmed); err != nil {
				return err
			}
		}
		trimmed.DryRun = q.dry
		return q.done(trimmed, "%s\n", trimmedText(trimmed, all))
	}
	return cmd
}

// oneUnitNote explains why a limit frees no space.
const oneUnitNote = "all messages are in one unit (group of segments), and only whole units are deleted; " +
	"to free its space now, delete them all with millrace stream trim NAME --all"

const arrivalsGoToo = " Messages that arrive before you answer are deleted too."

func parseBefore(text string, all bool) (admin.TrimRequest, error) {
	if all && text != "" {
		return admin.TrimRequest{}, terminal.Usage("--before and --all each say what to delete").Suggest("only one of them")
	}
	if all {
		return admin.TrimRequest{All: true}, nil
	}
	if ms, ok := command.ParseMoment(text); ok {
		return admin.TrimRequest{BeforeTimestampMS: &ms}, nil
	}
	if offset, ok := usertext.ParseOffset(text); ok {
		return admin.TrimRequest{BeforeOffset: &offset}, nil
	}
	return admin.TrimRequest{}, terminal.Usage("--before needs an offset or @TIME").Suggest("--before 5000000", "--before @2026-11-30T10:00:00Z", "--all")
}

func deletesAny(t admin.Trimmed) bool { return t.Deletes.Messages > 0 || t.Deletes.Units > 0 }

func trimText(g admin.DeletionTotals) string {
	if g.Units == 0 {
		return output.Plural(g.Messages, "message") + ", which frees no whole unit yet"
	}
	return fmt.Sprintf("%s, which frees %s with %s", output.Plural(g.Messages, "message"), output.Plural(g.Units, "unit"), output.Size(g.UserBytes))
}

func trimmedText(t admin.Trimmed, all bool) string {
	what := trimText(t.Deletes)
	first := output.Count(t.FirstOffset)
	switch {
	case !deletesAny(t) && all:
		return "nothing to delete: the stream is empty"
	case !deletesAny(t):
		return "nothing to delete: the first offset is " + first
	case t.DryRun:
		return fmt.Sprintf("would delete %s; the first offset would be %s", what, first)
	case t.Pending:
		return fmt.Sprintf("deleted %s as soon as the leader can; the first offset is %s", what, first)
	}
	return fmt.Sprintf("deleted %s; the first offset is %s", what, first)
}
