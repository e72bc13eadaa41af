package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

const (
	recoverPath    = "/api/v1/cluster/recover-streams"
	acceptLostKeys = "a compact topic continue from a copy that lacks some keys"
)

func streamRecover(t *terminal.Terminal) *cobra.Command {
	var q vhostCall
	var request admin.Recover
	var yes bool
	cmd := &cobra.Command{
		Use: "recover [STREAM...]", Short: "recover streams that have lost quorum", Args: cobra.ArbitraryArgs,
		Long: `Recovers streams that have lost quorum, each from the best copy that answers.
It leaves all other streams alone. A super stream stands for its partitions.

Use it only if the missing replicas are lost for good, and make sure that their nodes are
stopped. You lose the messages and stored offsets that only they have, and the damaged end of
the copy. New messages follow an offset gap, so that no consumer skips one. The command says
where each stream continues and which consumers of other streams may be ahead, and asks for
confirmation.

The stream then has one replica until the cluster has copied it. A node that returns later
moves its old replica to the folder quarantine in its data directory.`,
		Example: command.Examples(
			"millrace stream recover --all --dry-run", "which streams need it, and what may be lost",
			"millrace stream recover orders", "asks for the name first",
			"millrace stream recover --all --yes", "every stream that needs it"),
	}
	q.addFlags(cmd, t)
	q.DefaultTimeout(cmd, time.Minute)
	cmd.Flags().BoolVar(&request.All, "all", false, "every stream that needs it, in all virtual hosts unless --vhost is given")
	cmd.Flags().BoolVar(&request.DryRun, "dry-run", false, "only show what may be lost")
	command.AddNoGap(cmd, &request.NoGap)
	command.AddAlias(cmd.Flags(), &request.NoGap, "no-hole")
	q.addAccept(cmd, admin.FindingCompact, "", acceptLostKeys)
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if request.All == (len(args) > 0) {
			return terminal.Usage("give either streams or --all").Suggest("millrace stream recover --all --dry-run")
		}
		request.Streams = args
		if cmd.Flags().Changed("vhost") && q.vhost == "" {
			return terminal.Usage("--vhost is empty")
		}
		if cmd.Flags().Changed("vhost") || !request.All {
			request.VHost = q.vhost
		}
		if !request.DryRun && !yes {
			if request.Plan, err = q.confirmRecover(cmd.Context(), t, request); err != nil {
				return err
			}
		}
		done, err := q.recoverStreams(cmd.Context(), request)
		if err != nil {
			return err
		}
		if err := output.PrintOne(t.Out, q.format, done, func(w io.Writer) error { return showRecovered(w, done) }); err != nil {
			return err
		}
		if failed := len(done.Streams) - continuing(done); failed > 0 {
			return terminal.Fail(terminal.Failed, "%s can't continue now", output.Plural(failed, "stream"))
		}
		return nil
	}
	return cmd
}

// streamRecovery is the plan or the result of stream recover.
type streamRecovery struct {
	admin.Recovered
	Ahead []output.ConsumerAhead `json:"consumers_ahead,omitempty"`

	servesKafka bool
}

func (q *vhostCall) recoverStreams(ctx context.Context, request admin.Recover) (r streamRecovery, err error) {
	err = q.Call(ctx, "POST", recoverPath, request, &r.Recovered)
	if err == nil && slices.ContainsFunc(r.Streams, admin.RecoveredStream.IsShortened) {
		r.Ahead = q.ConsumersAhead(ctx, admin.BesideShortened(r.Streams))
		r.servesKafka = q.MayServeKafka(ctx)
	}
	return r, err
}

// confirmRecover shows the plan and asks the user. It returns the plan that the user has seen.
func (q *vhostCall) confirmRecover(ctx context.Context, t *terminal.Terminal, request admin.Recover) (string, error) {
	request.DryRun = true
	plan, err := q.recoverStreams(ctx, request)
	if err != nil || continuing(plan) == 0 {
		return plan.Plan, err
	}
	if err := showRecovered(t.Err, plan); err != nil {
		return "", err
	}
	warning := fmt.Sprintf("This continues %s as shown.", output.Plural(continuing(plan), "stream"))
	name := "all"
	if len(request.Streams) == 1 {
		name = request.Streams[0]
	} else {
		warning += ` The name to confirm is "all".`
	}
	return plan.Plan, terminal.Confirm(t, warning, name)
}

func continuing(r streamRecovery) (count int) {
	for i := range r.Streams {
		if r.Streams[i].Error == "" {
			count++
		}
	}
	return count
}

func showRecovered(w io.Writer, r streamRecovery) error {
	if len(r.Streams) == 0 {
		_, err := fmt.Fprintln(w, "nothing to do: no stream has lost quorum")
		return err
	}
	for i := range r.Streams {
		if err := showRecoveredStream(w, &r.Streams[i], r.DryRun); err != nil {
			return err
		}
	}
	return showConsumerAdvice(w, r.Streams, r.Ahead, r.servesKafka)
}

func showRecoveredStream(w io.Writer, s *admin.RecoveredStream, dryRun bool) error {
	name := s.Stream
	if s.VHost != "/" {
		name += " in " + s.VHost
	}
	_, err := terminal.Fprintf(w, "%s: %s\n", name, recoveredText(s, dryRun))
	return err
}

func showConsumerAdvice(w io.Writer, streams []admin.RecoveredStream, ahead []output.ConsumerAhead, servesKafka bool) error {
	if slices.ContainsFunc(streams, admin.RecoveredStream.IsShortened) {
		fmt.Fprintln(w, output.StopConsumers+"; members of Kafka groups may keep running too")
		if servesKafka {
			fmt.Fprintln(w, output.StopStateful)
			fmt.Fprintln(w, output.RewindStateful)
		}
		fmt.Fprintln(w, output.NewerConsumers)
		fmt.Fprintln(w, output.ResendFirst)
	}
	return output.PrintAhead(w, ahead)
}

func recoveredText(s *admin.RecoveredStream, dryRun bool) string {
	if s.Error != "" {
		return s.Error
	}
	text := "continues"
	if dryRun {
		text = "would continue"
	}
	text += " from the copy on " + s.From
	if len(s.GivenUp) > 0 {
		text += ", without " + strings.Join(s.GivenUp, ", ")
	}
	switch {
	case s.Complete:
		text += "; no confirmed message is lost"
	case s.NextOffset == 0:
		text += "; that copy is empty, so all messages are lost"
	default:
		text += fmt.Sprintf("; messages from offset %d on may be lost", s.NextOffset)
	}
	if s.ContinuesAt > s.NextOffset {
		text += fmt.Sprintf("; new ones begin at offset %d", s.ContinuesAt)
		if dryRun {
			text += " or above"
		}
	}
	if s.Inconsistent {
		text += "; it lacks keys whose last value is among the lost messages"
	}
	if s.DamagedSegments > 0 {
		text += "; it has " + output.Plural(s.DamagedSegments, "damaged segment")
	}
	return text
}
