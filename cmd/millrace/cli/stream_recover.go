package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

const recoverPath = "/api/v1/cluster/recover-streams"

func streamRecover(t *terminal.Terminal) *cobra.Command {
	var q vhostCall
	var request admin.Recover
	var yes bool
	cmd := &cobra.Command{
		Use: "recover [STREAM...]", Short: "continue streams that have lost their majority", Args: cobra.ArbitraryArgs,
		Long: `Continues streams that have no majority of good replicas, each from the best copy that answers.
It leaves all other streams alone. A super stream stands for its partitions.

Use it only if the missing replicas are lost for good, and make sure that their nodes are
stopped. You lose the messages and stored offsets that only they have, and the damaged end of
the copy. New messages follow a hole of at least 10^11 offsets, so that running consumers miss
none. The command says where each stream goes on, and asks.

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
	cmd.Flags().BoolVar(&request.DryRun, "dry-run", false, "only say what may be lost")
	cmd.Flags().BoolVar(&request.NoHole, "no-hole", false, "reuse the offsets of the lost messages; consumers that have read those then skip new ones")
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
		var done admin.Recovered
		if err := q.Call(cmd.Context(), "POST", recoverPath, request, &done); err != nil {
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

// confirmRecover shows the plan and asks the user. It returns the plan that the user has seen.
func (q *vhostCall) confirmRecover(ctx context.Context, t *terminal.Terminal, request admin.Recover) (string, error) {
	var plan admin.Recovered
	request.DryRun = true
	if err := q.Call(ctx, "POST", recoverPath, request, &plan); err != nil || continuing(plan) == 0 {
		return plan.Plan, err
	}
	if err := showRecovered(t.Err, plan); err != nil {
		return "", err
	}
	warning, name := fmt.Sprintf("This continues %s as shown.", output.Plural(continuing(plan), "stream")), "all"
	if len(request.Streams) == 1 {
		name = request.Streams[0]
	} else {
		warning += ` The name to confirm is "all".`
	}
	return plan.Plan, terminal.Confirm(t, warning, name)
}

func continuing(r admin.Recovered) (count int) {
	for i := range r.Streams {
		if r.Streams[i].Error == "" {
			count++
		}
	}
	return count
}

func showRecovered(w io.Writer, r admin.Recovered) error {
	if len(r.Streams) == 0 {
		_, err := fmt.Fprintln(w, "nothing to do: no stream lacks a majority")
		return err
	}
	for i := range r.Streams {
		s := &r.Streams[i]
		name := s.Stream
		if s.VHost != "/" {
			name += " in " + s.VHost
		}
		if _, err := terminal.Fprintf(w, "%s: %s\n", name, recoveredText(s, r.DryRun)); err != nil {
			return err
		}
	}
	return nil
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
	}
	if s.DamagedSegments > 0 {
		text += "; it has " + output.Plural(s.DamagedSegments, "damaged segment")
	}
	return text
}
