package backups

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin/backup"
	"github.com/millrace/millrace/admin/backup/archive"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/internal/cli/command"
	"github.com/millrace/millrace/internal/cli/terminal"
	"github.com/millrace/millrace/segstore/chunk"
)

// RestoreCommand returns "millrace restore".
func RestoreCommand(t *terminal.Terminal) *cobra.Command {
	cmd := &cobra.Command{
		Use: "restore FOLDER", Short: "bring back the streams and definitions of a backup", Args: command.Arguments(1, 1),
		Long: `Restores the newest complete backup in FOLDER, or the backup that FOLDER is. It checks all files
first, and changes nothing if one is damaged or a stream's name is taken. Existing users,
permissions and limits are kept. Repeat an interrupted restore to continue it.`,
		Example: command.Examples(
			"millrace restore backups --dry-run", "checks all files and names",
			"millrace restore backups", "everything",
			"millrace restore backups --only orders --as orders-old", "one stream, under another name",
			"millrace restore backups --until @2026-03-01T12:00:00Z", "without later messages"),
	}
	var chosen selection
	chosen.addFlags(cmd.Flags())
	until := addUntil(cmd)
	skip := cmd.Flags().Bool("skip-existing", false, "leave out streams whose names are taken, and restore the others")
	skipDamaged := cmd.Flags().Bool("skip-damaged", false, "leave out streams whose files are damaged or missing, and restore the others")
	return define(cmd, t, func(ctx context.Context, s *session, args []string) (result, error) {
		for _, name := range []string{"only-vhost", "into-vhost", "as"} {
			if flag := cmd.Flag(name); flag.Changed && flag.Value.String() == "" {
				return nil, terminal.Usage("--%s is empty", name)
			}
		}
		r := &restore{session: s, skipExisting: *skip, skipDamaged: *skipDamaged}
		if err := r.load(args[0], chosen, until.at); err != nil {
			return nil, err
		}
		if err := r.check(ctx); err != nil || s.dryRun {
			return &r.report, err
		}
		return &r.report, r.run(ctx)
	})
}

// restore is one run of the command.
type restore struct {
	*session
	skipExisting bool
	skipDamaged  bool
	definitions  *definitions.File
	jobs         []*importJob
	entries      []archive.Entry // one for each job
	report       clusterReport
}

// load reads the manifest and selects from it.
func (r *restore) load(folder string, chosen selection, until chunk.Timestamp) error {
	path, manifest, err := r.openBackup(folder)
	if err != nil {
		return err
	}
	r.report = clusterReport{Backup: path, Time: manifest.Time, DryRun: r.dryRun, Streams: []*streamReport{}, verb: "would restore"}
	r.report.Skipped = manifest.Skipped
	for _, stream := range manifest.Skipped {
		r.note("%q in %q is not in this backup, because --skip-stream left it out", stream.Name, stream.VHost)
	}
	if r.definitions, err = definitions.Parse(manifest.Definitions); err != nil {
		return fmt.Errorf("the definitions in %s: %w", filepath.Join(path, manifestName), err)
	}
	targets, err := chosen.apply(r.definitions)
	for _, entry := range manifest.Streams {
		if to, ok := targets[key{entry.VHost, entry.Name}]; ok {
			r.jobs = append(r.jobs, &importJob{path: filepath.Join(path, entry.File()), vhost: to.vhost, name: to.name, until: until})
			r.entries = append(r.entries, entry)
		}
	}
	return err
}

// check finds damaged files, taken names and refused definitions. It changes nothing.
func (r *restore) check(ctx context.Context) error {
	cluster, err := r.catalog(ctx)
	if err != nil {
		return err
	}
	existing := map[key]*backup.Stream{}
	for _, stream := range cluster.Streams {
		existing[key{stream.VHost, stream.Name}] = &stream
	}
	err = r.each(ctx, len(r.jobs), func(ctx context.Context, _ *session, i int) error {
		return r.checkStream(ctx, i, existing[key{r.jobs[i].vhost, r.jobs[i].name}])
	})
	if err != nil {
		return err
	}
	available := map[key]bool{}
	for _, job := range r.jobs {
		name := key{job.vhost, job.name}
		available[name] = job.report.Outcome != skipped || existing[name] != nil
		r.report.Streams = append(r.report.Streams, job.report)
	}
	f := r.definitions
	if err := r.checkSuperStreams(cluster.Definitions); err != nil {
		return err
	}
	if err := r.keepAvailable(ctx, f, available); err != nil {
		return err
	}
	for _, entry := range preferExisting(f, cluster.Definitions) {
		r.note("%v", entry)
	}
	// Streams are tried apart from the saved limits, because a limit may be below what existed.
	missing := slices.DeleteFunc(f.Queues, func(q definitions.Queue) bool { return existing[key{q.VHost, q.Name}] != nil })
	f.Queues = nil
	streams, err := r.importDefinitions(ctx, &definitions.File{VHosts: f.VHosts, Queues: missing, Exchanges: f.Exchanges, Bindings: f.Bindings}, true)
	if err != nil {
		return err
	}
	access, err := r.importDefinitions(ctx, accessOf(f), true)
	r.report.Definitions = slices.Concat(access, slices.DeleteFunc(streams, func(e definitions.Entry) bool { return e.Kind != "super stream" }))
	return err
}

func (r *restore) checkStream(ctx context.Context, i int, existing *backup.Stream) error {
	job := r.jobs[i]
	err := job.check(ctx, r.session, existing)
	if job.report != nil && job.report.checksum != r.entries[i].Checksum {
		err = terminal.Fail(terminal.Failed, "%s %w", job.path, errForeign)
	}
	switch {
	case isDamage(err) && r.skipDamaged:
		r.note("%q in %q is left out: %v", job.name, job.vhost, err)
		job.report = &streamReport{VHost: job.vhost, Name: job.name, Outcome: skipped}
		return nil
	case isDamage(err):
		return terminal.Explain(err).Suggest("--skip-damaged    restores everything else")
	case hasCode(err, terminal.Conflict) && r.skipExisting && !existing.Restoring:
		job.report = &streamReport{VHost: job.vhost, Name: job.name, Outcome: skipped}
		return nil
	case hasCode(err, terminal.Conflict) && !existing.Restoring:
		return terminal.Explain(err).Suggest("--skip-existing    restores the other streams")
	}
	return err
}

var errForeign = errors.New("does not belong to this backup: its checksum differs from the manifest's")

// isDamage reports whether an error means that a stream's file is lost.
func isDamage(err error) bool {
	_, malformed := errors.AsType[*archive.FormatError](err)
	return malformed || errors.Is(err, errForeign) || errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.EIO)
}

// run restores users last. Their applications might otherwise log in and create empty streams
// under the names that the restore needs, or publish to a super stream that still lacks partitions.
func (r *restore) run(ctx context.Context) error {
	if _, err := r.importDefinitions(ctx, &definitions.File{VHosts: r.definitions.VHosts}, false); err != nil {
		return err
	}
	err := r.each(ctx, len(r.jobs), func(ctx context.Context, s *session, i int) error {
		job := r.jobs[i]
		if job.report.Outcome == skipped {
			return nil
		}
		return about(job.vhost, job.name, job.run(ctx, s))
	})
	if err != nil {
		return err
	}
	if _, err := r.importDefinitions(ctx, &definitions.File{Exchanges: r.definitions.Exchanges, Bindings: r.definitions.Bindings}, false); err != nil {
		return err
	}
	cluster, err := r.catalog(ctx) // operators may have changed it while the streams were copied
	if err != nil {
		return err
	}
	preferExisting(r.definitions, cluster.Definitions)
	r.report.verb = "restored"
	_, err = r.importDefinitions(ctx, accessOf(r.definitions), false)
	return err
}

// accessOf returns the virtual hosts, users, permissions and limits.
func accessOf(f *definitions.File) *definitions.File {
	return &definitions.File{VHosts: f.VHosts, Users: f.Users, Permissions: f.Permissions, Parameters: f.Parameters}
}

// importDefinitions returns the entries that are new. It fails if the cluster refuses one.
func (s *session) importDefinitions(ctx context.Context, f *definitions.File, dryRun bool) ([]definitions.Entry, error) {
	var report definitions.Report
	if err := s.retry(ctx, "POST", fmt.Sprint("/api/v1/definitions?dry_run=", dryRun), f, &report); err != nil {
		return nil, err
	}
	if refused := report.With(definitions.Skipped); len(refused) > 0 {
		return nil, terminal.Fail(terminal.Failed, "the cluster refuses %v", refused[0])
	}
	return report.With(definitions.Created), nil
}
