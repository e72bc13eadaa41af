package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/bucket"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/messages"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func bucketCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("bucket", "manage tiered storage and continuous backup in S3 or a folder",
		command.Examples(
			"millrace server --bucket-url s3://backups/prod", "turns it on",
			"millrace bucket check", "test the bucket from every node",
			"millrace bucket status", "the upload status of each stream",
			"millrace bucket list s3://backups/prod", "what a restore would bring back",
			"millrace bucket verify orders --read", "check every byte"),
		bucketStatus(t), bucketList(t), bucketCheck(t), bucketVerify(t), bucketResume(t), bucketOff(t), messages.BucketCatCommand(t))
}

// fetchBucket fails unless the cluster saves to a bucket.
func fetchBucket(cmd *cobra.Command, q *apiCall) (*bucket.Status, error) {
	var status bucket.Status
	if err := q.Call(cmd.Context(), "GET", bucket.Path, nil, &status); err != nil {
		return nil, err
	}
	if status.URL == "" {
		return nil, terminal.Fail(terminal.NotFound, "the cluster has no bucket").Suggest("start all nodes with --bucket-url s3://BUCKET/PREFIX")
	}
	return &status, nil
}

func bucketStatus(t *terminal.Terminal) *cobra.Command {
	var q apiCall
	cmd := &cobra.Command{
		Use: "status", Short: "show what the bucket holds of each stream", Args: command.Arguments(0, 0),
		Long: `Shows each stream's messages in the bucket. TIERED counts those that are only in tiered storage, and no longer
on disk. UNSAVED is the age of the oldest change that the bucket lacks. The figures come from the nodes, and
cost no request to the bucket. The exit code is 8 if uploads are halted, bucket.streams matches nothing, or a
stream is late, damaged or without its leader.`,
		Example: command.Examples("millrace bucket status", "", "millrace bucket status --watch", ""),
	}
	q.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		status, err := fetchBucket(cmd, &q)
		if err != nil {
			return err
		}
		out := output.NewListing(output.Left("STREAM"), output.Left("VHOST"), output.Left("STATE"), output.Right("MESSAGES"), output.Right("SAVED").Named("bytes"),
			output.Right("TIERED").Formerly("HISTORY").Named("history_messages"), output.Right("UNSAVED").Named("unsaved_ms"), output.Wide(output.Right("FIRST").Named("first_offset")), output.Wide(output.Right("NEXT").Named("next_offset")), output.Left("NOTE"))
		troubled := 0
		for _, s := range status.Streams {
			unsaved := output.DurationCell(s.UnsavedMS, output.Period(time.Duration(s.UnsavedMS)*time.Millisecond))
			out.Add(s, s.Stream, s.VHost, string(s.State), output.CountCell(s.Messages), output.SizeCell(s.Bytes), output.CountCell(s.HistoryMessages), unsaved, output.CountCell(s.First), output.CountCell(s.Next), s.Reason)
			if s.State.Troubled() {
				troubled++
			}
		}
		fmt.Fprint(t.Err, terminal.Sprintf("uploading to %s/%s\n", status.URL, status.Folder))
		switch err := out.Print(t.Out, q.format); {
		case err != nil:
			return err
		case status.Halt == catalog.UnfinishedTakeOver:
			return terminal.Fail(terminal.Degraded, "%s", status.Halt)
		case !status.ReplacedAt.IsZero():
			return terminal.Fail(terminal.Degraded, "%s", status.Halt).Suggest(admin.ReplacedRemedy)
		case status.Halt != "":
			return terminal.Fail(terminal.Degraded, "uploads are halted: %s", status.Halt).Suggest("check bucket.url and its mount", "millrace bucket resume")
		case status.Unmatched != "":
			return terminal.Fail(terminal.Degraded, "%s", status.Unmatched)
		case troubled > 0:
			return terminal.Fail(terminal.Degraded, "the bucket may lack messages of %s", output.Plural(troubled, "stream")).Suggest("millrace status")
		}
		return nil
	}
	return cmd
}

func bucketCheck(t *terminal.Terminal) *cobra.Command {
	var q apiCall
	cmd := &cobra.Command{
		Use: "check", Short: "test access to the bucket from every node", Args: command.Arguments(0, 0),
		Long: `Every node writes, copies, reads, lists and deletes some small objects, and looks for the cluster's claim,
the object that marks the folder as its own. The command also warns of lifecycle rules and of versioning,
and says which of those it could not check. The exit code is 8 if a node fails.`,
		Example: command.Examples("millrace bucket check", ""),
	}
	q.addFlags(cmd, t)
	q.DefaultTimeout(cmd, time.Minute)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var checks []bucket.Check
		if err := q.Call(cmd.Context(), "POST", bucket.Path+"/check", nil, &checks); err != nil {
			return err
		}
		out := output.NewListing(output.Left("NODE"), output.Left("URL"), output.Right("TOOK").Named("took_ms"), output.Left("RESULT"))
		var warnings, failures []string
		for _, c := range checks {
			out.Add(c, c.Node, cmp.Or(c.URL, output.None), output.DurationCell(c.TookMS, fmt.Sprint(c.TookMS, " ms")), cmp.Or(c.Error, "ok"))
			warnings = append(warnings, c.Warnings...)
			if c.Error != "" {
				failures = append(failures, c.Node+": "+c.Error)
			}
		}
		slices.Sort(warnings)
		for _, w := range slices.Compact(warnings) {
			fmt.Fprint(t.Err, terminal.Sprintf("warning: %s\n", w))
		}
		if err := out.Print(t.Out, q.format); err != nil || len(failures) == 0 {
			return err
		}
		return terminal.Fail(terminal.Degraded, "%s can't use the bucket", output.Plural(len(failures), "node")).Because(failures[0])
	}
	return cmd
}

func bucketVerify(t *terminal.Terminal) *cobra.Command {
	var q vhostCall
	var read bool
	cmd := &cobra.Command{
		Use: "verify [STREAM]", Short: "find missing objects and corruption in the bucket", Args: command.Arguments(0, 1),
		Long: `Lists the objects of one stream or of all, and finds those that are missing, truncated or foreign. With
--read a node also downloads every object, and checks its bytes. No object is changed. Uploads
continue, and the disks keep the messages that the bucket lacks until bucket resume uploads them. The
exit code is 8 if something is missing, damaged or unreadable.`,
		Example: command.Examples("millrace bucket verify", "", "millrace bucket verify orders --read", ""),
	}
	q.addFlags(cmd, t)
	q.DefaultTimeout(cmd, remote.LogTimeout)
	cmd.Flags().BoolVar(&read, "read", false, "download every object, and check its bytes")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 1 && args[0] == "" {
			return terminal.Usage("the stream's name is empty")
		}
		v, err := verifyBucket(cmd, &q.apiCall, bucket.Verify{VHost: q.vhost, Stream: strings.Join(args, ""), Read: read})
		if err != nil {
			return err
		}
		var text strings.Builder
		var remedies []string // one for each fault
		for _, f := range v.Findings {
			text.WriteString(terminal.Sprintf("%s: %s\n", cmp.Or(f.Stream, "bucket"), f.Text))
			switch {
			case f.Unreadable:
				remedies = append(remedies, "make the listed objects readable in the store; nothing else is needed for them")
			case f.Damaged != "" && f.Stream == "": // only a stream has a record of its corrupt objects
				remedies = append(remedies, "millrace bucket resume --read")
			case !f.Foreign:
				remedies = append(remedies, "millrace bucket resume")
			}
		}
		fmt.Fprintf(&text, "checked the keys of %s", output.Plural(v.Streams, "stream"))
		if read {
			fmt.Fprintf(&text, ", and read %s (%s)", output.Plural(v.Objects, "object"), output.Size(uint64(v.Bytes)))
		}
		if err := printText(&q.apiCall, v, text.String()+"\n"); err != nil || len(remedies) == 0 {
			return err
		}
		return terminal.Fail(terminal.Degraded, "the bucket has %s", output.Plural(len(remedies), "fault")).
			Suggest(slices.Compact(slices.Sorted(slices.Values(remedies)))...)
	}
	return cmd
}

// verifyBucket fetches all pages of the verification report and merges them.
func verifyBucket(cmd *cobra.Command, q *apiCall, request bucket.Verify) (*saving.Verification, error) {
	all := &saving.Verification{Findings: []saving.Finding{}}
	for {
		var page saving.Verification
		if err := q.Call(cmd.Context(), "POST", bucket.Path+"/verify", request, &page); err != nil {
			return nil, err
		}
		all.Streams += page.Streams
		all.Objects += page.Objects
		all.Bytes += page.Bytes
		all.Findings = append(all.Findings, page.Findings...)
		if page.After == "" {
			return all, nil
		}
		request.After = page.After
	}
}
