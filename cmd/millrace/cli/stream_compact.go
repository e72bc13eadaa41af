package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func streamCompact(t *terminal.Terminal) *cobra.Command {
	var q confirmedCall
	var request admin.StartCompaction
	cmd := &cobra.Command{
		Use: "compact TOPIC | --all", Short: "start to compact topics that keep all records", Args: command.Arguments(0, 1),
		Long: `A compact topic from release 0.10 keeps all records, and so does its copy. This command ends
that: from then on, the topic keeps only the last record of each key, and can't get the others
back. Newer compact topics don't need the command. A mirror follows its source.

With --all, the command changes the topics that it can, names the others, and then exits with 8.`,
		Example: command.Examples(
			"millrace stream compact --all --dry-run", "list the topics that keep all records",
			"millrace stream compact customers", "asks for the name first",
			"millrace stream compact --all --yes", "in scripts"),
	}
	q.addFlags(cmd, t)
	cmd.Flags().BoolVar(&request.All, "all", false, "every such topic, in all virtual hosts unless --vhost is given")
	q.addAccept(cmd, admin.FindingRetention, "", "a remembered retention.bytes delete records")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if request.All == (len(args) == 1) {
			return terminal.Usage("give either a topic or --all")
		}
		answer := "all"
		if !request.All {
			request.Topic = args[0]
			answer = args[0]
		}
		if cmd.Flags().Changed("vhost") {
			if request.VHost = q.vhost; q.vhost == "" {
				return terminal.Usage("--vhost is empty")
			}
		}
		var done admin.CompactionStarted
		request.DryRun = q.dry || !q.yes
		if err := q.Call(cmd.Context(), "POST", admin.CompactionPath, request, &done); err != nil {
			return err
		}
		if names := startedTopics(done); request.DryRun && !q.dry && len(names) > 0 {
			if err := q.confirm(terminal.Sprintf("This deletes the replaced records of %s.", strings.Join(names, ", ")), answer); err != nil {
				return err
			}
			request.DryRun = false
			done = admin.CompactionStarted{}
			if err := q.Call(cmd.Context(), "POST", admin.CompactionPath, request, &done); err != nil {
				return err
			}
		}
		done.DryRun = q.dry
		if err := output.PrintOne(t.Out, q.format, done, func(w io.Writer) error { return showStarted(w, done) }); err != nil {
			return err
		}
		if slices.ContainsFunc(done.Topics, func(topic admin.StartedTopic) bool { return topic.Refused != "" }) {
			return terminal.Fail(terminal.Degraded, "some topics still keep all records")
		}
		return nil
	}
	return cmd
}

func startedTopics(done admin.CompactionStarted) (names []string) {
	for _, topic := range done.Topics {
		if topic.Refused == "" {
			names = append(names, output.StreamIn(topic.VHost, topic.Topic))
		}
	}
	return names
}

func showStarted(w io.Writer, done admin.CompactionStarted) error {
	verb := "started"
	if done.DryRun {
		verb = "would start"
	}
	var text strings.Builder
	for _, topic := range done.Topics {
		name := output.StreamIn(topic.VHost, topic.Topic)
		if topic.Refused != "" {
			text.WriteString(terminal.Sprintf("%s still keeps all records: %s\n", name, topic.Refused))
		} else {
			text.WriteString(terminal.Sprintf("%s to compact %s\n", verb, name))
		}
	}
	if len(done.Topics) == 0 {
		text.WriteString("nothing to change\n")
	}
	_, err := fmt.Fprint(w, text.String())
	return err
}
