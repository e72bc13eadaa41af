package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func superList(t *terminal.Terminal) *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "list super streams", Args: command.Arguments(0, 0),
		Long:    `Lists super streams. A "?" stands for a figure that is unknown because nodes are down.`,
		Example: command.Examples("millrace super list", "all virtual hosts", "millrace super list -o name", "for scripts"),
	}
	var o vhostCall
	o.addFlags(cmd, t)
	command.AnyVHost(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		path := o.withVHost(cmd, superListPath)
		out := output.NewListing(output.Left("NAME"), output.Left("VHOST"), output.Right("PARTITIONS"),
			output.Right("MESSAGES"), sizeColumn)
		return printList(cmd, &o.apiCall, path, out, func(s admin.SuperStream) []any {
			messages, size := superStats(statsKnown(s.Partitions...), s.Messages, s.UserBytes)
			return []any{s.Name, s.VHost, strconv.Itoa(len(s.Partitions)), messages, size}
		})
	}
	return cmd
}

// statsKnown reports whether a replica of each partition has answered.
func statsKnown(partitions ...admin.Partition) bool {
	return !slices.ContainsFunc(partitions, func(p admin.Partition) bool { return p.Stream.StatsOf == "" })
}

func superStats(known bool, messages, userBytes uint64) (count, size output.Cell) {
	if !known {
		return output.TextCell(output.Unknown), output.TextCell(output.Unknown)
	}
	return output.CountCell(messages), output.SizeCell(userBytes)
}

func superDescribe(t *terminal.Terminal) *cobra.Command {
	cmd := &cobra.Command{
		Use: "describe NAME", Aliases: []string{"info"}, Short: "show the partitions of a super stream", Args: command.Arguments(1, 1),
		Long:    "Shows the partitions side by side. WORST LAG counts the messages after the lowest stored offset,\nor all messages if a consumer has stored offsets only in other partitions.",
		Example: command.Examples("millrace super describe orders", "", "millrace super describe orders -o name", "the partitions' names"),
	}
	var o vhostCall
	o.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return o.describeSuper(cmd.Context(), args[0])
	}
	return cmd
}

func (q *vhostCall) describeSuper(ctx context.Context, name string) error {
	var s admin.SuperStream
	if err := q.Call(ctx, "GET", q.superPath(name), nil, &s); err != nil {
		return err
	}
	table := partitionListing(s.Partitions)
	if q.format == "name" || q.format == "csv" {
		return table.Print(q.Terminal.Out, q.format)
	}
	return output.PrintOne(q.Terminal.Out, q.format, s, func(w io.Writer) error {
		messages, size := superStats(statsKnown(s.Partitions...), s.Messages, s.UserBytes)
		_, err := terminal.Fprintf(w, "Name         %s   vhost %s   created %s%s\nMessages     %s in %s   size %s\n%s",
			s.Name, s.VHost, s.Created.Format("2006-01-02 15:04:05 MST"), byCreator(s.Creator),
			messages.Text, output.Plural(len(s.Partitions), "partition"), size.Text, partitionConfigsLine(s.Partitions))
		return cmp.Or(err, table.Print(w, q.format))
	})
}

// partitionConfigsLine shows the Kafka configs only if all partitions have the same.
func partitionConfigsLine(partitions []admin.Partition) terminal.Paragraph {
	if len(partitions) == 0 {
		return ""
	}
	first := partitions[0].Stream.KafkaConfigs
	if slices.ContainsFunc(partitions, func(p admin.Partition) bool { return !maps.Equal(p.Stream.KafkaConfigs, first) }) {
		return "Kafka        the partitions' configs differ; describe each one\n"
	}
	return kafkaConfigsLine(first) + compactLine(&partitions[0].Stream) + topicCleanerLine(partitions) + partitionBatchesLine(partitions)
}

// topicCleanerLine adds up the partitions' backlogs, and shows the longest wait with its cause.
func topicCleanerLine(partitions []admin.Partition) terminal.Paragraph {
	var sum admin.Cleaning
	unknown := 0
	for i := range partitions {
		c := partitions[i].Stream.Cleaning
		if c == nil {
			unknown++
			continue
		}
		if explainsTie := c.DueMS == sum.DueMS && sum.Cause == ""; explainsTie || c.DueMS > sum.DueMS {
			sum.DueMS = c.DueMS
			sum.Cause = ""
			if c.Cause != "" {
				sum.Cause = partitions[i].Stream.Name + ": " + c.Cause
			}
		}
		sum.DirtyBytes += c.DirtyBytes
		sum.Keyless += c.Keyless
		sum.DirtyAgeMS = max(sum.DirtyAgeMS, c.DirtyAgeMS)
		sum.PastMaxLag = sum.PastMaxLag || c.PastMaxLag
	}
	switch unknown {
	case len(partitions):
		return ""
	case 0:
		return cleanerLine(&sum)
	}
	return cleanerLine(&sum) + terminal.Paragraph("             this leaves out "+output.Plural(unknown, "partition")+" without figures\n")
}

func partitionBatchesLine(partitions []admin.Partition) terminal.Paragraph {
	first := &partitions[0].Stream
	if slices.ContainsFunc(partitions, func(p admin.Partition) bool { return p.Stream.PacksBatches != first.PacksBatches }) {
		return "Batches      only some partitions pack them; describe each one\n"
	}
	return batchesLine(first)
}

func partitionListing(partitions []admin.Partition) *output.Listing {
	out := output.NewListing(output.Left("PARTITION"), output.Left("KEY"), output.Right("MESSAGES"),
		sizeColumn, output.Left("LEADER"), output.Left("IN SYNC").Named("replicas_in_sync"),
		output.Right("WORST LAG").Named("worst_lag_messages"))
	for _, p := range partitions {
		s := &p.Stream
		messages, size := superStats(statsKnown(p), s.Messages, s.UserBytes())
		inSync := output.TextCell(output.Unknown)
		lag := output.TextCell(output.Unknown)
		if p.InSync != nil {
			inSync = output.Cell{Text: fmt.Sprintf("%d of %d", *p.InSync, len(s.Replicas)), CSV: strconv.Itoa(*p.InSync)}
			lag = output.OptionalCell(p.WorstLag, output.CountCell)
		}
		out.Add(p, s.Name, p.Key, messages, size, ledBy(s), inSync, lag)
	}
	return out
}
