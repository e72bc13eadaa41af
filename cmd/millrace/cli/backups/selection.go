package backups

import (
	"cmp"
	"errors"
	"slices"

	"github.com/spf13/pflag"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/backup/plan"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
)

func addSelectionFlags(flags *pflag.FlagSet, c *plan.Selection) {
	flags.StringVar(&c.VHost, "only-vhost", "", "restore only this virtual host, with its policies, quotas, permissions and their users")
	flags.StringArrayVar(&c.Names, "only", nil, "restore only this stream, or this super stream or exchange with its streams, from / or --only-vhost; can be repeated")
	flags.StringVar(&c.IntoVHost, "into-vhost", "", "restore the selection into this virtual host")
	flags.StringVar(&c.As, "as", "", "new name for the one stream that --only selects")
}

// explainSelection gives an error of plan.Selection its exit code.
func explainSelection(err error) error {
	switch {
	case errors.Is(err, plan.ErrNotInBackup):
		return terminal.Fail(terminal.NotFound, "%w", err)
	case errors.Is(err, plan.ErrAsSeveral):
		return terminal.Usage("%w", err).Suggest("--into-vhost NAME    for several streams or a super stream")
	case errors.Is(err, plan.ErrIntoAll):
		return terminal.Usage("%w", err)
	}
	return err
}

// selectDefinitions applies the selection, and keeps the backup's routing for addInboundBindings.
func (r *restore) selectDefinitions() (map[plan.Key]plan.Key, error) {
	r.routing = &definitions.File{Exchanges: slices.Clone(r.definitions.Exchanges), Bindings: slices.Clone(r.definitions.Bindings)}
	targets, err := r.chosen.Apply(r.definitions)
	return targets, explainSelection(err)
}

// skip removes the streams that --skip-stream names from the catalog, and returns them. An
// unknown name is no error, so a scheduled backup still works after that stream is deleted.
func (s *session) skip(all *backup.Catalog, names []string) (removed []archive.Skipped) {
	for _, name := range plan.SkippedNames(all, names) {
		i := slices.IndexFunc(all.Streams, func(stream backup.Stream) bool { return plan.KeyOf(stream.VHost, stream.Name).IsCalled(name) })
		if i < 0 {
			s.note("there is no stream %q to skip", name)
			continue
		}
		stream := all.Streams[i]
		removed = append(removed, s.leaveOut(archive.Skipped{VHost: stream.VHost, Name: stream.Name}))
		all.Streams = slices.Delete(all.Streams, i, i+1)
	}
	return removed
}

// leaveOut prints a note on what a command leaves out, and returns it.
func (s *session) leaveOut(lacking archive.Skipped) archive.Skipped {
	s.noteLacking(lacking, "is left out")
	return lacking
}

func (s *session) noteLacking(lacking archive.Skipped, state string) {
	kind := "stream"
	if lacking.Super {
		kind = "super stream"
	}
	s.note("%s %q in %q %s, because %s", kind, lacking.Name, lacking.VHost, state, cmp.Or(lacking.Reason, "--skip-stream named it"))
}

// suggestSkip adds the flag that leaves a stream out to that stream's error.
func suggestSkip(stream *backup.Stream, err error) error {
	return terminal.Explain(err).Suggest(shell.Words("--skip-stream", plan.KeyOf(stream.VHost, stream.Name).ShortName()) + "    saves everything else")
}
