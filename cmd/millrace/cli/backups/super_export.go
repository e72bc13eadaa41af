package backups

import (
	"context"
	"errors"
	"syscall"

	"github.com/millrace/millrace/backup/plan"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
)

// exportSuper saves a super stream as a backup that has nothing else. Single files would lack the binding
// keys and the order of the partitions.
func (s *session) exportSuper(ctx context.Context, super plan.Key, folder string) (result, error) {
	all, err := s.catalogOrStale(ctx)
	if err != nil {
		return nil, err
	}
	if _, ok := plan.PartitionsOf(all.Definitions)[super]; !ok {
		return nil, terminal.Fail(terminal.NotFound, "stream %q does not exist in %q", super.Name, super.VHost).Suggest("millrace stream list")
	}
	// Among full backups, the export would pass for the newest one.
	if earlier, err := completeIn(folder); len(earlier) > 0 || errors.Is(err, syscall.ENOTDIR) {
		return nil, terminal.Fail(terminal.Conflict, "%s exists, and the export of a super stream needs a new folder", folder).Suggest("choose another name")
	}
	s.only = plan.Selection{VHost: super.VHost, Names: []string{super.Name}}
	report, err := s.backUp(ctx, folder, nil)
	if err == nil && !s.dryRun {
		s.note("%q is a super stream; %s brings it back", super.Name, shell.Millrace("restore", folder))
	}
	return report, err
}
