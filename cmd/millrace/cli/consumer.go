package cli

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func consumerCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("consumer", "inspect consumers, consumer groups and lag",
		command.Examples(
			"millrace consumer list", "who is connected and reads?",
			"millrace consumer lag", "who is furthest behind?",
			"millrace consumer lag --group billing", "one consumer on all of its streams",
			"millrace consumer groups", "which member of each group is active?"),
		consumerList(t), consumerLag(t), consumerGroups(t), consumerActivate(t))
}

func consumerList(t *terminal.Terminal) *cobra.Command {
	var c clientFlags
	var stream, consumerName string
	var over uint64
	cmd := &cobra.Command{
		Use: "list", Short: "list the consumers that are connected, on all nodes", Args: command.Arguments(0, 0),
		Long: `Lists the subscriptions on all nodes. LAG is how many committed messages the node has not
sent yet. To see how far consumers have stored their offsets, connected or not, use consumer
lag. ACTIVITY is for single active consumers, and -o wide says why each is active or waits.
SOURCE is the node whose replica the consumer reads. With a FILTER, CONSUMED counts the
matches and SKIPPED the other messages. OLDEST UNACKED is the first offset that an AMQP
consumer has yet to acknowledge. A member of a Kafka group has its id as its CONNECTION,
and its OFFSET and LAG are those of the group's commits. Its readers have no name. Kafka has
no CREDIT. Exits with 8 if a node does not answer.`,
		Example: command.Examples(
			"millrace consumer list --stream orders", "who reads it?",
			"millrace consumer list --lag-over 100000 -o name", "for scripts"),
	}
	c.addFlags(cmd, t)
	cmd.Flags().StringVar(&stream, "stream", "", "only this stream or super stream")
	cmd.Flags().StringVar(&consumerName, "group", "", "only this consumer name")
	cmd.Flags().Uint64Var(&over, "lag-over", 0, "only consumers that lag by more than this many messages")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		selected, err := c.streamFilter(cmd.Context(), stream)
		if err != nil {
			return err
		}
		out := output.NewListing(output.Left("CONSUMER").Formerly("REFERENCE"), output.Left("STREAM"), output.Left("NODE"), output.Left("CONNECTION"), output.Right("OFFSET"), output.Right("LAG"),
			output.Right("CONSUMED"), output.Right("CREDIT"), output.Left("ACTIVITY"), output.Left("SOURCE"),
			output.Wide(output.Left("USER")), output.Wide(output.Left("VHOST")), output.Wide(output.Right("ID")), output.Wide(output.Left("WHY")),
			output.Right("OLDEST UNACKED"), output.Right("SKIPPED"), output.Left("FILTER"))
		commits := sync.OnceValue(func() groupCommits { return c.groupCommits(cmd.Context(), stream) })
		listed := map[admin.Subject]bool{}
		defer c.noteProblems(cmd.Context(), listed)
		return printClients(cmd, &c, "consumers", out, func(k *admin.Consumer) []any {
			if c.excludes(cmd, k.VHost) || !selected(k.VHost, k.Stream) || consumerName != "" && k.Reference != consumerName {
				return nil
			}
			if k.Protocol == "kafka" && k.Activity == "single_active" {
				commits().fill(k)
			}
			if over > 0 && (k.Lag == nil || *k.Lag <= over) {
				return nil
			}
			listed[admin.Subject{VHost: k.VHost, Stream: k.Stream, Consumer: k.Reference}] = true
			skipped := "-"
			if k.Filter != "" {
				skipped = output.Count(k.Skipped)
			}
			consumed := output.TextCell(output.Count(k.Consumed))
			credit := output.TextCell(fmt.Sprint(k.Credit))
			if k.Protocol == "kafka" { // CSV keeps the zeros, as JSON does
				credit.Text = output.None
				if k.Activity != "" { // a member's messages count for its readers
					consumed.Text = output.None
				}
			}
			return []any{cmp.Or(k.Reference, "-"), k.Stream, k.Node, k.Connection, optionalCount(k.Offset), optionalCount(k.Lag), consumed, credit,
				cmp.Or(k.Activity, "-"), cmp.Or(k.Source, "-"), k.User, k.VHost, fmt.Sprint(k.ID), cmp.Or(k.Why, "-"),
				optionalCount(k.OldestUnacked), skipped, cmp.Or(k.Filter, "-")}
		})
	}
	return cmd
}

// groupCommits has the stored offsets by stream and name. A Fetch names no group, so only they show how far a Kafka group is.
type groupCommits map[admin.Subject]admin.TrackingEntry

// groupCommits leaves out what it can't learn, because the list of members is of use without it.
func (q *vhostCall) groupCommits(ctx context.Context, stream string) groupCommits {
	commits := groupCommits{}
	list, _, _ := q.readers(ctx, "", stream)
	for _, l := range list {
		commits[admin.Subject{VHost: l.VHost, Stream: l.Stream, Consumer: l.Name}] = l.TrackingEntry
	}
	return commits
}

func (commits groupCommits) fill(member *admin.Consumer) {
	commit, found := commits[admin.Subject{VHost: member.VHost, Stream: member.Stream, Consumer: member.Reference}]
	member.Lag = commit.Lag
	if found && commit.State != admin.StateUnstored {
		member.Offset = &commit.Value
	}
}

func optionalCount(n *uint64) string {
	if n == nil {
		return "-"
	}
	return output.Count(*n)
}
