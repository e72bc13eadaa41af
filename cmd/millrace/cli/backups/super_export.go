package backups

import (
	"context"
	"errors"
	"slices"
	"syscall"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
)

// exportSuper saves a super stream as a backup that has nothing else. Single files would lack the binding
// keys and the order of the partitions.
func (s *session) exportSuper(ctx context.Context, super key, folder string) (result, error) {
	all, err := s.catalogOrStale(ctx)
	if err != nil {
		return nil, err
	}
	if _, ok := partitionsOf(all.Definitions)[super]; !ok {
		return nil, terminal.Fail(terminal.NotFound, "stream %q does not exist in %q", super.name, super.vhost).Suggest("millrace stream list")
	}
	// Among full backups, the export would pass for the newest one.
	if earlier, err := completeIn(folder); len(earlier) > 0 || errors.Is(err, syscall.ENOTDIR) {
		return nil, terminal.Fail(terminal.Conflict, "%s exists, and the export of a super stream needs a new folder", folder).Suggest("choose another name")
	}
	s.only = selection{vhost: super.vhost, names: []string{super.name}}
	report, err := s.backUp(ctx, folder, nil)
	if err == nil && !s.dryRun {
		s.note("%q is a super stream; %s brings it back", super.name, shell.Millrace("restore", folder))
	}
	return report, err
}

// narrow removes from a catalog what is not selected.
func (c selection) narrow(all *backup.Catalog) error {
	kept, err := c.apply(all.Definitions)
	all.Streams = slices.DeleteFunc(all.Streams, func(s backup.Stream) bool { return kept[key{s.VHost, s.Name}] == key{} })
	return err
}
