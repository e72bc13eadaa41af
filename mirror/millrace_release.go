package mirror

import (
	"context"
	"errors"

	"github.com/millrace/millrace/backup"
)

var errOldSource = errors.New("it has a node of a release before 0.10, which this cluster can't copy from; upgrade all nodes of the source")

// refuseOldSource fails unless all nodes of a Millrace source are known to be new enough. An older source would leave
// out records without saying so. A cluster can't go back below that release, so one good answer is enough.
func (s *source) refuseOldSource(ctx context.Context) error {
	if s.newEnough.Load() {
		return nil
	}
	select {
	case answer := <-s.askingRelease.DoChan("", func() (any, error) { return nil, s.askRelease() }):
		return answer.Err
	case <-ctx.Done():
		return sourceFailed(ctx.Err())
	}
}

func (s *source) askRelease() error {
	var ready backup.Ready
	if err := s.getJSON(s.lasts, backup.Path+"ready", &ready); err != nil && !errors.Is(err, errNoContent) {
		return err
	}
	if !ready.Current {
		return sourceFailed(errOldSource)
	}
	s.newEnough.Store(true)
	return nil
}
