package backups

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin/backup"
	"github.com/millrace/millrace/admin/backup/archive"
	"github.com/millrace/millrace/internal/cli/command"
	"github.com/millrace/millrace/internal/cli/terminal"
)

// BackupCommand returns "millrace backup".
func BackupCommand(t *terminal.Terminal) *cobra.Command {
	cmd := &cobra.Command{
		Use: "backup FOLDER", Short: "save all streams and definitions of a running cluster", Args: command.Arguments(1, 1),
		Long: `Saves all streams with their stored offsets and publisher sequences, and all super streams, virtual
hosts, users, permissions and limits. Each run adds a full backup to FOLDER and keeps the earlier
ones. Repeat an interrupted backup to continue it.`,
		Example: command.Examples("millrace backup backups", "", "millrace restore backups", "restores the newest one"),
	}
	skip := cmd.Flags().StringArray("skip-stream", nil, "leave out this stream, given as NAME or VHOST/NAME; can be repeated")
	return define(cmd, t, func(ctx context.Context, s *session, args []string) (result, error) {
		return s.backUp(ctx, args[0], *skip)
	})
}

func (s *session) backUp(ctx context.Context, folder string, skip []string) (*clusterReport, error) {
	report := &clusterReport{Backup: folder, Time: time.Now().UTC().Truncate(time.Second), DryRun: s.dryRun, verb: "would save"}
	all, err := s.catalog(ctx)
	if err != nil {
		return nil, err
	}
	report.Skipped = s.skip(&all, skip)
	for _, stream := range all.Streams {
		if !stream.Readable {
			return nil, suggestSkip(&stream, s.unreadable(&stream))
		}
	}
	if s.dryRun {
		report.Streams, _, err = s.exportAll(ctx, all.Streams, "")
		return report, err
	}
	draft, err := openDraft(folder)
	if err != nil {
		return nil, err
	}
	defer draft.lock.Close()
	manifest := &archive.Manifest{Time: report.Time, Skipped: report.Skipped}
	if report.Streams, manifest.Streams, err = s.exportAll(ctx, all.Streams, draft.path); err != nil {
		return nil, err
	}
	saved := map[key]bool{}
	for _, entry := range manifest.Streams {
		saved[key{entry.VHost, entry.Name}] = true
	}
	if err := s.keepAvailable(ctx, all.Definitions, saved); err != nil {
		return nil, err
	}
	if manifest.Definitions, err = json.Marshal(all.Definitions); err != nil {
		return nil, err
	}
	report.verb = "saved"
	report.Backup, err = draft.commit(manifest)
	return report, err
}

// exportAll exports streams into a folder. It leaves out those that are incomplete or get deleted.
func (s *session) exportAll(ctx context.Context, streams []backup.Stream, folder string) (saved []*streamReport, entries []archive.Entry, err error) {
	reports := make([]*streamReport, len(streams))
	err = s.each(ctx, len(streams), func(ctx context.Context, s *session, i int) (err error) {
		stream := &streams[i]
		if stream.Restoring {
			s.note("%q in %q is left out, because it is still being restored", stream.Name, stream.VHost)
			return nil
		}
		reports[i], err = s.exportInto(ctx, stream, folder)
		if hasCode(err, terminal.NotFound) && s.isDeleted(ctx, stream) {
			s.note("%q in %q is left out, because it was deleted meanwhile", stream.Name, stream.VHost)
			return nil
		}
		if _, local := errors.AsType[*fs.PathError](err); err != nil && !local {
			err = suggestSkip(stream, err)
		}
		return about(stream.VHost, stream.Name, err)
	})
	saved = []*streamReport{}
	for i, report := range reports {
		if report != nil {
			entry := entryOf(&streams[i])
			entry.Checksum = report.checksum
			saved, entries = append(saved, report), append(entries, *entry)
		}
	}
	return saved, entries, err
}

// isDeleted asks the catalog, because a 404 may also come from a proxy.
func (s *session) isDeleted(ctx context.Context, stream *backup.Stream) bool {
	now, err := s.lookUp(ctx, stream.VHost, stream.Name)
	return err == nil && (now == nil || now.Incarnation != stream.Incarnation)
}

func entryOf(stream *backup.Stream) *archive.Entry {
	return &archive.Entry{VHost: stream.VHost, Name: stream.Name, Incarnation: stream.Incarnation}
}

func (s *session) exportInto(ctx context.Context, stream *backup.Stream, folder string) (*streamReport, error) {
	if s.dryRun {
		return s.previewExport(ctx, stream)
	}
	file, err := openLocked(filepath.Join(folder, entryOf(stream).File()))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return s.export(ctx, stream, file)
}
