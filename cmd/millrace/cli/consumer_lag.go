package cli

import (
	"context"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// readerLag is a consumer's position on one stream.
type readerLag struct {
	Stream      string `json:"stream"`
	VHost       string `json:"vhost"`
	SuperStream string `json:"super_stream,omitempty"` // of which Stream is a partition
	admin.TrackingEntry
}

func consumerLag(t *terminal.Terminal) *cobra.Command {
	var q vhostCall
	var consumerName, stream string
	var over uint64
	var sum bool
	cmd := &cobra.Command{
		Use: "lag", Short: "show consumer lag on all streams, the largest first", Args: command.Arguments(0, 0),
		Long: `Lists every consumer name that has a stored offset or a remembered start, connected or not, and
every named subscription. The consumer that is furthest behind comes first. LAG is
how many messages it can still read, and BEHIND is how old the first of them is. Up to EXPIRED
messages were deleted before it had read them; its client may have read ahead. A new leader
counts only those after the stored offset. Exits with 8 if a stream has no leader.

A consumer of a super stream is listed for each partition that has messages. Its state is
unstored where it has no offset. Unless it is subscribed there or has a remembered start, all
messages count as unread.`,
		Example: command.Examples(
			"millrace consumer lag", "all virtual hosts",
			"millrace consumer lag --group billing", "one consumer name",
			"millrace consumer lag --stream sales --sum", "a super stream as a whole",
			"millrace consumer lag --lag-over 100000 -o name", "for scripts"),
	}
	q.addFlags(cmd, t)
	command.AnyVHost(cmd)
	cmd.Flags().StringVar(&consumerName, "group", "", "only this consumer name")
	cmd.Flags().StringVar(&stream, "stream", "", "only this stream or super stream")
	cmd.Flags().BoolVar(&sum, "sum", false, "add up the partitions of each super stream")
	cmd.Flags().Uint64Var(&over, "lag-over", 0, "only consumers that lag by more than this many messages")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		vhost := ""
		if cmd.Flags().Changed("vhost") {
			vhost = q.vhost
		}
		list, leaderless, err := q.readers(cmd.Context(), vhost, stream)
		if err != nil {
			return err
		}
		if sum {
			list = sumPartitions(list)
		}
		list = slices.DeleteFunc(list, func(l readerLag) bool {
			return consumerName != "" && l.Name != consumerName || over > 0 && *l.Lag <= over
		})
		if err := q.printLags(list); err != nil || len(leaderless) == 0 {
			return err
		}
		return terminal.Fail(terminal.Degraded, "these streams have no leader: %s", strings.Join(leaderless, ", "))
	}
	return cmd
}

// readers lists the consumers of all streams, or of one virtual host, stream or super stream.
func (q *vhostCall) readers(ctx context.Context, vhost, stream string) (list []readerLag, leaderless []string, err error) {
	path := "/api/v1/streams"
	if vhost != "" {
		path += "?vhost=" + url.QueryEscape(vhost)
	}
	var streams []admin.Stream
	if err := q.Call(ctx, "GET", path, nil, &streams); err != nil {
		return nil, nil, err
	}
	supers, err := q.superStreams(ctx, vhost)
	if err != nil {
		return nil, nil, err
	}
	shown, asked := selectStreams(streams, supers, stream)
	streams = slices.DeleteFunc(streams, func(s admin.Stream) bool { return !asked[streamKey{s.VHost, s.Name}] })
	list, silent, err := q.readerLags(ctx, streams)
	if err != nil {
		return nil, nil, err
	}
	for _, key := range silent {
		leaderless = append(leaderless, key.name)
		shown[key] = false
	}
	for _, super := range supers {
		if list, err = q.withUnstored(ctx, list, &super, func(s *admin.Stream) bool { return shown[streamKey{s.VHost, s.Name}] }); err != nil {
			return nil, nil, err
		}
	}
	list = slices.DeleteFunc(list, func(l readerLag) bool { return !shown[streamKey{l.VHost, l.Stream}] })
	sortByLag(list)
	return list, leaderless, nil
}

type streamKey struct{ vhost, name string }

// selectStreams returns the streams that a name means; "" means all. The streams to ask also
// include the other partitions, which know who reads the super stream.
func selectStreams(streams []admin.Stream, supers []admin.SuperStream, name string) (shown, asked map[streamKey]bool) {
	shown = map[streamKey]bool{}
	for _, s := range streams {
		shown[streamKey{s.VHost, s.Name}] = name == "" || s.Name == name
	}
	asked = maps.Clone(shown)
	for _, super := range supers {
		whole := super.Name == name && !shown[streamKey{super.VHost, name}]
		if whole || slices.ContainsFunc(super.Partitions, func(p admin.Partition) bool { return p.Stream.Name == name }) {
			for _, p := range super.Partitions {
				key := streamKey{super.VHost, p.Stream.Name}
				shown[key] = shown[key] || whole
				asked[key] = true
			}
		}
	}
	return shown, asked
}

// readerLags asks each stream's leader for its consumers. It also returns the streams without a leader.
func (q *vhostCall) readerLags(ctx context.Context, streams []admin.Stream) (list []readerLag, leaderless []streamKey, err error) {
	for _, s := range streams {
		var references []admin.TrackingEntry
		err := q.Call(ctx, "GET", remote.StreamPath(s.VHost, s.Name)+admin.LagQuery+"&starts=true", nil, &references)
		var p *terminal.Problem
		switch {
		case errors.As(err, &p) && p.Code == terminal.Unreachable && ctx.Err() == nil:
			leaderless = append(leaderless, streamKey{s.VHost, s.Name})
			continue
		case errors.As(err, &p) && p.Code == terminal.NotFound:
			continue // deleted meanwhile
		case err != nil:
			return nil, nil, err
		}
		for _, r := range references {
			if !r.Elsewhere { // see withUnstored
				list = append(list, readerLag{Stream: s.Name, VHost: s.VHost, TrackingEntry: r})
			}
		}
	}
	return list, leaderless, nil
}

func (q *apiCall) printLags(list []readerLag) error {
	out := output.NewListing(output.Left("CONSUMER").Formerly("REFERENCE"), output.Left("STREAM"), output.Right("LAG").Named("lag_messages"), output.Right("BEHIND").Named("lag_ms"),
		output.Right("STORED").Named("value"), output.Right("UPDATED").Named("age_ms"), output.Left("STATE"), output.Wide(output.Left("VHOST")), expiredColumn)
	for _, l := range list {
		out.Add(l, l.Name, l.Stream, output.CountCell(*l.Lag), lagAgeCell(l.LagMS), storedValue(&l.TrackingEntry), lastStore(&l.TrackingEntry), trackingState(&l.TrackingEntry), l.VHost, expiredCell(&l.TrackingEntry))
	}
	return q.print(out)
}
