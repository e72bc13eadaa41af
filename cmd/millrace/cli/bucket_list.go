package cli

import (
	"cmp"
	"io"
	"path"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/bucket/restoring"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func bucketList(t *terminal.Terminal) *cobra.Command {
	var store remote.Bucket
	var format string
	cmd := &cobra.Command{
		Use: "list URL", Short: "show what each cluster's folder in a bucket can restore, without a node", Args: command.Arguments(1, 1),
		Long: `Shows each folder with its last upload, its streams, its size, and the time up to which it has every change.
URL is the nodes' bucket.url. The command only reads the bucket, and needs no node. Times are in UTC.

After a disaster, compare the ends that --streams shows with those of millrace cluster recover --dry-run
and millrace mirror promote --force --dry-run. The highest keep the most messages.`,
		Example: command.Examples("millrace bucket list s3://backups/prod", "", "millrace bucket list s3://backups/prod --streams", "where each stream ends"),
	}
	store.AddStoreFlags(cmd.Flags(), t)
	command.AddFormat(cmd, &format)
	streams := cmd.Flags().Bool("streams", false, "show one row for each stream")
	timeout := cmd.Flags().Duration("timeout", time.Minute, "how long to repeat a failed request")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		sources, err := store.Find(cmd.Context(), args[0], *timeout)
		if err != nil {
			return err
		}
		folders := make([]*restoring.Summary, len(sources))
		for i, s := range sources {
			if folders[i], err = s.Summarize(cmd.Context()); err != nil {
				return remote.BucketProblem(s, err)
			}
		}
		slices.SortStableFunc(folders, func(a, b *restoring.Summary) int { return cmp.Compare(b.LastUpload, a.LastUpload) })
		if *streams {
			return printSavedStreams(t.Out, format, folders)
		}
		return printFolders(t.Out, format, folders)
	}
	return cmd
}

func printFolders(w io.Writer, format string, folders []*restoring.Summary) error {
	out := output.NewListing(output.Left("FOLDER").Named("url"), output.Left("LAST UPLOAD").Named("last_upload"), output.Right("STREAMS"),
		output.Right("SIZE").Named("bytes"), output.Left("COMPLETE UP TO").Named("complete"), output.Left("NOTE"))
	for _, f := range folders {
		out.Add(f, f.URL, output.TimeCell(int64(f.LastUpload)), output.CountCell(uint64(len(f.Streams))), output.SizeCell(f.Bytes), output.TimeCell(int64(f.Complete)), remote.FolderNote(f))
	}
	return out.Print(w, format)
}

func printSavedStreams(w io.Writer, format string, folders []*restoring.Summary) error {
	type row struct {
		URL string `json:"url"`
		restoring.StreamSummary
	}
	out := output.NewListing(output.Left("STREAM"), output.Left("VHOST"), output.Left("FOLDER"), output.Right("FIRST").Named("first_offset"),
		output.Right("NEXT").Named("next_offset"), output.Left("COMPLETE UP TO").Named("complete"), output.Left("NOTE"))
	for _, f := range folders {
		for _, s := range f.Streams {
			out.Add(row{f.URL, s}, s.Name, s.VHost, path.Base(f.URL), output.CountCell(uint64(s.First)), output.CountCell(uint64(s.Next)), output.TimeCell(int64(s.Complete)), s.MayLack)
		}
	}
	return out.Print(w, format)
}
