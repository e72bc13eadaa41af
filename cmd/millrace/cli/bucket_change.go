package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/bucket"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
)

// bucketChange asks for the name of the cluster's folder before it acts.
type bucketChange struct {
	apiCall
	yes, dry bool
}

func (c *bucketChange) addFlags(cmd *cobra.Command, t *terminal.Terminal) {
	c.apiCall.addFlags(cmd, t)
	cmd.Flags().BoolVar(&c.yes, "yes", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&c.dry, "dry-run", false, "show what would be done, and change nothing")
}

func (c *bucketChange) confirm(warning string, status *bucket.Status) error {
	if c.yes {
		return nil
	}
	return terminal.Confirm(c.Terminal, warning+terminal.Sprintf("The cluster's folder is %s.", status.Folder), status.Folder)
}

// printText prints lines whose names are escaped already, or value in the format of -o.
func printText(q *apiCall, value any, text string) error {
	return output.PrintOne(q.Terminal.Out, q.format, value, func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	})
}

func bucketResume(t *terminal.Terminal) *cobra.Command {
	var q bucketChange
	var read, acceptLoss, force bool
	cmd := &cobra.Command{
		Use: "resume", Short: "resume uploads after a halt, or after objects were lost", Args: command.Arguments(0, 0),
		Long: `Compares the bucket with the streams. The nodes upload again what they still have and the bucket lacks.
Objects that don't match the streams move to aside/ in the cluster's folder, where nothing deletes them.
The streams' own objects return from there. The command shows this plan and asks for confirmation.

Readers and restores stop at offsets that neither the bucket nor a node has, and the exit code is then 8.
With --accept loss they skip those offsets until the objects are back. Nothing is deleted either way.

After a halt of the whole cluster, it first watches the claims for three intervals. It refuses while
another cluster writes them, and if the folder has neither a claim nor the tiered messages.
It also refuses if another cluster has taken the folder over. An interrupted run can be repeated.`,
		Example: command.Examples("millrace bucket resume --dry-run", "", "millrace bucket resume", "", "millrace bucket resume --read", "also replace damaged objects"),
	}
	q.addFlags(cmd, t)
	q.DefaultTimeout(cmd, 90*time.Minute)
	cmd.Flags().BoolVar(&read, "read", false, "first download every object, to find those with damaged bytes")
	command.AddAccept(cmd,
		command.Override{Kind: admin.FindingTakeOver, Alias: "force", Given: &force, Meaning: "it take the folder back, and move the new cluster's messages to aside/"},
		command.Override{Kind: admin.FindingLoss, Alias: "accept-loss", Given: &acceptLoss, Meaning: "readers and restores skip the offsets that are missing now"})
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		status, err := fetchBucket(cmd, &q.apiCall)
		if err != nil {
			return err
		}
		if !status.ReplacedAt.IsZero() && !force {
			return terminal.Fail(terminal.Unsafe, "%s", status.Halt).Because("a resume would take that cluster's messages from its readers").
				Suggest(admin.ReplacedRemedy, "--accept take-over    only if that cluster is given up for good")
		}
		request := bucket.Resume{DryRun: q.dry || !q.yes, Force: force, AcceptLoss: acceptLoss}
		if read {
			if request.Damaged, err = damagedKeys(cmd, &q.apiCall); err != nil {
				return err
			}
		}
		if status.Halt != "" {
			fmt.Fprint(t.Err, terminal.Sprintf("uploads are halted: %s\nmaking sure that no other cluster uses the folder; that takes up to three intervals\n", status.Halt))
		}
		var resumed bucket.Resumed
		if err := q.Call(cmd.Context(), "POST", bucket.Path+"/resume", request, &resumed); err != nil {
			return err
		}
		if request.DryRun && !q.dry {
			if resumed.Halted || len(resumed.Changes) > 0 {
				if err := q.confirm(changesText(resumed.Changes)+rescueText(status, resumed.Changes)+"This resumes uploads. ", status); err != nil {
					return err
				}
			}
			request.DryRun = false
			request.Accepted = resumed.Changes
			resumed = bucket.Resumed{}
			if err := q.Call(cmd.Context(), "POST", bucket.Path+"/resume", request, &resumed); err != nil {
				return err
			}
		}
		summary := "uploads are resumed\n"
		if !resumed.Halted && len(resumed.Changes) == 0 {
			summary = "nothing is halted, and the bucket matches the streams\n"
		} else if q.dry {
			summary = "nothing was changed\n"
		}
		err = printText(&q.apiCall, resumed, changesText(resumed.Changes)+rescueText(status, resumed.Changes)+summary)
		if err != nil || !slices.ContainsFunc(resumed.Changes, func(c saving.Change) bool { return len(c.Missing) > 0 }) {
			return err
		}
		return terminal.Fail(terminal.Degraded, "readers and restores stop at the missing offsets").
			Suggest("put the objects back if you can", "millrace bucket resume --accept loss    lets them skip what stays missing")
	}
	return cmd
}

func damagedKeys(cmd *cobra.Command, q *apiCall) (keys []string, _ error) {
	v, err := verifyBucket(cmd, q, bucket.Verify{Read: true})
	if err != nil {
		return nil, err
	}
	for _, f := range v.Findings {
		if f.Damaged != "" {
			keys = append(keys, f.Damaged)
		}
	}
	return keys, nil
}

func changesText(changes []saving.Change) string {
	var text strings.Builder
	for _, c := range changes {
		var steps []string
		for _, r := range c.GivesUp {
			steps = append(steps, "gives up the saved "+r.String())
		}
		for _, r := range c.Recovered {
			steps = append(steps, "gets "+r.String()+" back from aside/")
		}
		for _, r := range c.Missing {
			steps = append(steps, "lacks "+r.String()+", which no node has")
		}
		for _, r := range c.Lost {
			steps = append(steps, "accepts "+r.String()+" as lost")
		}
		if c.Again.Next > 0 {
			steps = append(steps, "uploads "+c.Again.String()+" again")
		}
		if c.Aside > 0 {
			steps = append(steps, "moves "+output.Plural(c.Aside, "object")+" aside")
		}
		name := terminal.Sprintf("%s in %s", c.Name, c.VHost)
		if c.Stream == 0 {
			name = "definitions"
		} else if c.Name == "" {
			name = c.Stream.String()
		}
		if c.Unknown {
			name += ", which the cluster lacks"
		}
		fmt.Fprintf(&text, "%s: %s\n", name, cmp.Or(strings.Join(steps, "; "), "loses nothing"))
	}
	return text.String()
}

// rescueText says how to get back the messages that `bucket resume` gives up because the bucket
// contradicts the log.
func rescueText(status *bucket.Status, changes []saving.Change) (text string) {
	for _, c := range changes {
		if len(c.GivesUp) > 0 {
			text += fmt.Sprintf("  %s\n", shell.Millrace("restore", status.URL+"/"+status.Folder+"/aside").With("--incarnation", c.Stream, "--as", "NAME"))
		}
	}
	if text == "" {
		return ""
	}
	return "After the resume, these commands restore what has moved aside:\n" + text
}

func bucketOff(t *terminal.Terminal) *cobra.Command {
	var q bucketChange
	cmd := &cobra.Command{
		Use: "off", Short: "detach the cluster from the bucket, without deleting any object", Args: command.Arguments(0, 0),
		Long: `Makes the cluster forget what the bucket holds. Messages that are only there can no longer be consumed.
All objects stay, and millrace restore can still read them. Nothing deletes them later.

To stop uploading, remove bucket.url from all nodes first. Nodes that have one begin again in a new
folder.`,
		Example: command.Examples("millrace bucket off --dry-run", "", "millrace bucket off", "asks for the folder's name first"),
	}
	q.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		status, err := fetchBucket(cmd, &q.apiCall)
		if err != nil {
			return err
		}
		var bytes uint64
		for _, s := range status.Streams {
			bytes += s.Bytes
		}
		what := terminal.Sprintf("%s/%s with %s of messages", status.URL, status.Folder, output.Size(bytes))
		what += onlyThere(status)
		if !status.ReplacedAt.IsZero() {
			what += "; the cluster that has taken the folder over keeps all of it, and streams here that are no mirrors take publishers again"
		}
		if len(status.Configured) > 0 {
			what += terminal.Sprintf("; bucket.url is set on %s, so uploads begin again in a new folder", strings.Join(status.Configured, ", "))
		}
		result := map[string]any{"url": status.URL, "folder": status.Folder, "dry_run": q.dry}
		if q.dry {
			return printText(&q.apiCall, result, "would forget "+what+"\n")
		}
		if err := q.confirm("This forgets "+what+". Consumers lose the messages that are only there. ", status); err != nil {
			return err
		}
		if err := q.Call(cmd.Context(), "POST", bucket.Path+"/off", bucket.Off{Folder: status.Folder}, nil); err != nil {
			return err
		}
		return printText(&q.apiCall, result, "forgot "+what+"\n")
	}
	return cmd
}

// onlyThere names the streams that lose messages without the bucket.
func onlyThere(status *bucket.Status) (text string) {
	const namedMax = 5
	var losses []string
	for _, s := range status.Streams {
		switch {
		case s.HistoryMessages > 0:
			losses = append(losses, terminal.Sprintf("%s of %s", output.Plural(s.HistoryMessages, "message"), s.Stream))
		case s.HistoryUnknown:
			losses = append(losses, terminal.Sprintf("perhaps some of %s", s.Stream))
		}
	}
	for _, name := range status.Deleted {
		losses = append(losses, terminal.Sprintf("perhaps some of the deleted stream %s", name))
	}
	if len(losses) > namedMax {
		losses = append(losses[:namedMax:namedMax], "and those of "+output.Plural(len(losses)-namedMax, "other stream"))
	}
	if len(losses) == 0 {
		return ""
	}
	return "; only the bucket has " + strings.Join(losses, ", ")
}
