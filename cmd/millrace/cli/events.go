package cli

import (
	"cmp"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// eventsCommand returns "millrace events".
func eventsCommand(t *terminal.Terminal) *cobra.Command {
	cmd := &cobra.Command{
		Use: "events [NAME]", Aliases: []string{"audit"}, Short: "show the audit log", Args: command.Arguments(0, 1),
		Long: `Shows the audit log: the changes that users have made, oldest first. NAME is that of a
stream, exchange, policy, user or node. PORT says how the user was connected: stream, amqp,
http or management. It is file for a password that was reset through the data directory.`,
		Example: command.Examples("millrace events", "the latest changes", "millrace events orders", "who created, changed or deleted it",
			"millrace events --by ada --since 2d", ""),
	}
	var o vhostCall
	o.addFlags(cmd, t)
	command.AnyVHost(cmd)
	by := cmd.Flags().String("by", "", "only the changes of this user")
	since := cmd.Flags().String("since", "", "only the changes of this period, such as 2h or 7d, or from @TIME on")
	limit := cmd.Flags().Uint("limit", 100, "show at most this many of the newest events; 0 = all")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		query := url.Values{"name": args}
		if cmd.Flags().Changed("vhost") {
			query.Set("vhost", o.vhost)
		}
		if cmd.Flags().Changed("by") {
			query.Set("user", *by)
		}
		if *limit > 0 {
			query.Set("limit", strconv.FormatUint(uint64(*limit), 10))
		}
		var from time.Time
		if cmd.Flags().Changed("since") {
			var err error
			if from, err = parseSince(*since); err != nil {
				return err
			}
			query.Set("since_ms", strconv.FormatInt(max(from.UnixMilli(), 0), 10))
		}
		var list admin.EventList
		if err := o.Call(cmd.Context(), "GET", admin.EventsPath+"?"+query.Encode(), nil, &list); err != nil {
			return err
		}
		err := o.print(eventListing(list.Events))
		o.noteMissingEvents(&list, from)
		return err
	}
	return cmd
}

func parseSince(text string) (time.Time, error) {
	if ms, ok := command.ParseMoment(text); ok {
		return time.UnixMilli(ms), nil
	}
	if period, ok := command.ParsePeriod(text); ok {
		return time.Now().Add(-period), nil
	}
	return time.Time{}, terminal.Usage("--since is %q, but must be a period such as 2h or 7d, or a time such as @2026-09-01T12:00:00Z", text)
}

func eventListing(events []admin.Event) *output.Listing {
	out := output.NewListing(output.Left("TIME"), output.Left("USER"), output.Left("ADDRESS"), output.Left("PORT"), output.Wide(output.Left("NODE")),
		output.Left("VHOST"), output.Left("CHANGE"))
	for _, e := range events {
		change := e.Change()
		if e.Details != "" {
			change += ": " + e.Details
		}
		out.Add(e, output.TimeCell(e.Time.UnixMilli()), e.User, cmp.Or(e.Address, output.None), e.Port, e.Node, cmp.Or(e.VHost, output.None), change)
	}
	return out
}

// noteMissingEvents says what the list lacks of the changes since a time.
func (l *apiCall) noteMissingEvents(list *admin.EventList, from time.Time) {
	text := func(t time.Time) string { return output.TimeCell(t.UnixMilli()).Text }
	switch {
	case list.Earlier > 0:
		l.note("--limit leaves out %s", output.Plural(list.Earlier, "earlier change"))
	case !from.Before(list.Since):
	case list.DeletionsSince.Before(list.Since):
		l.note("the audit log has all changes since %s, and all deletions since %s", text(list.Since), text(list.DeletionsSince))
	default:
		l.note("the audit log has all changes since %s", text(list.Since))
	}
}
