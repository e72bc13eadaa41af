package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

const recountPath = "/api/v1/cluster/replicas"

func replicaCount(t *terminal.Terminal) *cobra.Command {
	var q vhostCall
	var request admin.Recount
	var yes bool
	cmd := &cobra.Command{
		Use: "count [STREAM] NUMBER", Short: "set the replication factor of streams", Args: command.Arguments(1, 2),
		Long: `Sets the replication factor of a stream, of a super stream's partitions, or with --all
of every stream. NUMBER may be "declared": the number that each stream was created with, or
else 3. A smaller cluster keeps one replica on each node.

The cluster then adds and removes replicas by itself, a few at a time. millrace stream list
shows the progress. The command asks first if replicas would be deleted. It refuses (exit 7)
if a stream has too few healthy replicas for a lower number. Unhealthy replicas are removed
first.`,
		Example: command.Examples(
			"millrace replica count orders 5", "",
			"millrace replica count --all declared --dry-run", "what streams from before 0.3 would get",
			"millrace replica count --all 3 --vhost shop", "every stream of one virtual host"),
	}
	q.addFlags(cmd, t)
	cmd.Flags().BoolVar(&request.All, "all", false, "every stream, in all virtual hosts unless --vhost is given")
	cmd.Flags().BoolVar(&request.DryRun, "dry-run", false, "only show what it would do")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := parseRecount(&request, args); err != nil {
			return err
		}
		if cmd.Flags().Changed("vhost") {
			request.VHost = q.vhost
			if q.vhost == "" {
				return terminal.Usage("--vhost is empty")
			}
		}
		if !request.DryRun && !yes {
			if err := q.confirmRecount(cmd.Context(), t, request); err != nil {
				return err
			}
		}
		var done admin.Recounted
		if err := q.Call(cmd.Context(), "POST", recountPath, request, &done); err != nil {
			return err
		}
		return output.PrintOne(t.Out, q.format, done, func(w io.Writer) error { return showRecounted(w, done) })
	}
	return cmd
}

func parseRecount(request *admin.Recount, args []string) (err error) {
	if request.All == (len(args) == 2) {
		return terminal.Usage("give either a stream or --all, and a number").
			Suggest("millrace replica count orders 3", "millrace replica count --all 3")
	}
	if !request.All {
		request.Stream = args[0]
	}
	number := args[len(args)-1]
	request.Declared = number == "declared"
	if request.Declared {
		return nil
	}
	if request.Wanted, err = strconv.Atoi(number); err != nil || catalog.CheckCopies(request.Wanted) != nil {
		return terminal.Usage("%q is neither a number from 1 to %d nor \"declared\"", number, catalog.CopiesMax)
	}
	return nil
}

// confirmRecount asks the user if the request would delete replicas.
func (q *vhostCall) confirmRecount(ctx context.Context, t *terminal.Terminal, request admin.Recount) error {
	var plan admin.Recounted
	request.DryRun = true
	if err := q.Call(ctx, "POST", recountPath, request, &plan); err != nil {
		return err
	}
	var names []string
	for _, s := range plan.Streams {
		if s.To < min(s.From, s.Replicas) {
			names = append(names, s.Stream)
		}
	}
	if len(names) == 0 {
		return nil
	}
	warning := terminal.Sprintf("This deletes replicas of %s%s.", output.Plural(len(names), "stream"), nameList(names))
	if request.All {
		warning += ` The name to confirm is "all".`
	}
	return terminal.Confirm(t, warning, cmp.Or(request.Stream, "all"))
}

func showRecounted(w io.Writer, done admin.Recounted) error {
	verb := "has"
	changed := 0
	if done.DryRun {
		verb = "would have"
	}
	for _, s := range done.Streams {
		if s.From == s.To {
			continue
		}
		changed++
		name := s.Stream
		limit := ""
		if s.VHost != "/" {
			name += " in " + s.VHost
		}
		if s.To > done.Nodes {
			limit = "; the cluster has only " + output.Plural(done.Nodes, "node")
		}
		if _, err := terminal.Fprintf(w, "%s %s replication factor %d, instead of %d%s\n", name, verb, s.To, s.From, limit); err != nil {
			return err
		}
	}
	if changed > 0 {
		return nil
	}
	_, err := fmt.Fprintln(w, "nothing to do: no stream's replication factor changes")
	return err
}
