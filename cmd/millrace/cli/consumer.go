package cli

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/command"
	"github.com/millrace/millrace/cmd/millrace/exit"
	"github.com/millrace/millrace/cmd/millrace/output"
	"github.com/millrace/millrace/cmd/millrace/remote"
	"github.com/millrace/millrace/cmd/millrace/terminal"
)

func consumerCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("consumer", "see how far consumers are, connected or not",
		command.Examples(
			"millrace consumer list", "who is connected and reads?",
			"millrace consumer lag", "who is furthest behind?",
			"millrace consumer lag --group billing", "one consumer on all of its streams",
			"millrace consumer groups", "which member of each group is active?"),
		consumerList(t), consumerLag(t), consumerGroups(t), consumerActivate(t))
}

// readerLag is a reader's position on one stream.
type readerLag struct {
	Stream string `json:"stream"`
	VHost  string `json:"vhost"`
	admin.Reference
}

func consumerLag(t *terminal.Terminal) *cobra.Command {
	var q streamFlags
	var reference, stream string
	var over uint64
	cmd := &cobra.Command{
		Use: "lag", Short: "list readers of all streams, the furthest behind first", Args: command.Arguments(0, 0),
		Long: `Lists every reference that has stored an offset, connected or not. The reader that is
furthest behind comes first. LAG is how many messages it has not read, and BEHIND is how
old the first of them is. Exits with 8 if a stream has no leader.`,
		Example: command.Examples(
			"millrace consumer lag", "all virtual hosts",
			"millrace consumer lag --group billing", "one reference",
			"millrace consumer lag --lag-over 100000 -o name", "for scripts"),
	}
	q.addFlags(cmd, t)
	command.AnyVHost(cmd)
	cmd.Flags().StringVar(&reference, "group", "", "only this reference")
	cmd.Flags().StringVar(&stream, "stream", "", "only this stream")
	cmd.Flags().Uint64Var(&over, "lag-over", 0, "only readers that lag by more than this many messages")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		vhost := ""
		if cmd.Flags().Changed("vhost") {
			vhost = q.vhost
		}
		list, leaderless, err := q.readers(cmd.Context(), vhost, stream)
		if err != nil {
			return err
		}
		list = slices.DeleteFunc(list, func(l readerLag) bool {
			return reference != "" && l.Reference.Reference != reference || over > 0 && *l.Lag <= over
		})
		if err := printLags(t, q.format, list); err != nil || len(leaderless) == 0 {
			return err
		}
		return exit.Fail(exit.Degraded, "these streams have no leader: %s", strings.Join(leaderless, ", "))
	}
	return cmd
}

// readers lists the readers of all streams, or of one virtual host or stream.
func (q *streamFlags) readers(ctx context.Context, vhost, stream string) (list []readerLag, leaderless []string, err error) {
	path := "/api/v1/streams"
	if vhost != "" {
		path += "?vhost=" + url.QueryEscape(vhost)
	}
	var streams []admin.Stream
	if err := q.Call(ctx, "GET", path, nil, &streams); err != nil {
		return nil, nil, err
	}
	if stream != "" {
		streams = slices.DeleteFunc(streams, func(s admin.Stream) bool { return s.Name != stream })
	}
	return q.readerLags(ctx, streams)
}

// readerLags asks each stream's leader for its readers. It also returns the streams without a leader.
func (q *streamFlags) readerLags(ctx context.Context, streams []admin.Stream) (list []readerLag, leaderless []string, err error) {
	for _, s := range streams {
		var references []admin.Reference
		err := q.Call(ctx, "GET", remote.StreamPath(s.VHost, s.Name)+"/tracking?kind="+admin.KindOffset, nil, &references)
		var p *exit.Problem
		switch {
		case errors.As(err, &p) && p.Code == exit.Unreachable && ctx.Err() == nil:
			leaderless = append(leaderless, s.Name)
			continue
		case errors.As(err, &p) && p.Code == exit.NotFound:
			continue // deleted meanwhile
		case err != nil:
			return nil, nil, err
		}
		for _, r := range references {
			list = append(list, readerLag{s.Name, s.VHost, r})
		}
	}
	slices.SortStableFunc(list, func(a, b readerLag) int { return cmp.Compare(*b.Lag, *a.Lag) })
	return list, leaderless, nil
}

func printLags(t *terminal.Terminal, format string, list []readerLag) error {
	out := output.Listing{Columns: []output.Column{output.Left("REFERENCE"), output.Left("STREAM"), output.Right("LAG").Named("lag_messages"), output.Right("BEHIND").Named("lag_ms"),
		output.Right("STORED").Named("value"), output.Right("UPDATED").Named("age_ms"), output.Left("STATE"), output.Wide(output.Left("VHOST"))}}
	for _, l := range list {
		out.Add(l, l.Reference.Reference, l.Stream, output.CountCell(*l.Lag), behind(l.LagMS), output.CountCell(l.Value), ago(*l.AgeMS), referenceState(&l.Reference), l.VHost)
	}
	return out.Print(t.Out, format)
}
