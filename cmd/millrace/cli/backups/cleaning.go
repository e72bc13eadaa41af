package backups

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/plan"
	"github.com/millrace/millrace/bucket/restoring"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// cleanerPause keeps the cleaners of compact topics from running while a command copies them; package backup says why.
// Its methods accept nil, which pauses nothing.
type cleanerPause struct {
	stop func()

	mu      sync.Mutex // guards streams
	streams map[chunk.Incarnation]bool
}

// pauseCleaners returns once the nodes have paused the cleaners of the compact streams, or have failed to. A failure is
// no error, because the export notices a round.
func (s *session) pauseCleaners(ctx context.Context, streams ...backup.Stream) *cleanerPause {
	p := &cleanerPause{streams: map[chunk.Incarnation]bool{}}
	for i := range streams {
		if streams[i].Compact {
			p.streams[streams[i].Incarnation] = true
		}
	}
	if len(p.streams) == 0 || !s.ready.TakesStarts { // release 0.10 cleans nothing
		return nil
	}
	own := *s
	id := rand.Text()
	send := func(ctx context.Context, streams []chunk.Incarnation) {
		ctx, cancel := context.WithTimeout(ctx, backup.PauseRenewal)
		defer cancel()
		if isRetriable(own.Call(ctx, "POST", backup.Path+"pause", backup.Pause{ID: id, Streams: streams}, nil)) {
			own.PassOver()
		}
	}
	send(ctx, p.left())
	renewing, cancel := context.WithCancel(ctx)
	var done sync.WaitGroup
	done.Go(func() {
		for wait.Sleep(renewing, backup.PauseRenewal) {
			send(renewing, p.left())
		}
		send(ctx, nil) // after an interrupt, the pause ends by itself
	})
	p.stop = func() {
		cancel()
		done.Wait()
	}
	return p
}

func (p *cleanerPause) left() []chunk.Incarnation {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Keys(p.streams))
}

// release lets a copied stream's cleaner go on at the next renewal.
func (p *cleanerPause) release(stream *backup.Stream) {
	if p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.streams, stream.Incarnation)
	}
}

func (p *cleanerPause) end() {
	if p != nil {
		p.stop()
	}
}

// errCleaned means that a file would lack a key, or keep a deleted one.
var errCleaned = errors.New("compaction has removed records that the copy needs")

// isCleaned reports whether an export has met a round of the cleaner.
func isCleaned(err error) bool {
	return errors.Is(err, errCleaned) || errors.Is(err, chunk.ErrTombstonePurged)
}

// checkKeys refuses a job whose stream may lack keys, unless the operator has accepted that.
func (j *importJob) checkKeys(s *session, accepted bool) error {
	if !j.lacksKeys {
		return nil
	}
	what := fmt.Sprintf("%q in %q may lack keys, because compaction has removed values whose replacements come after its end", j.name, j.vhost)
	noGap := j.savedAs != (plan.Key{}) && !j.leavesGap
	switch {
	case accepted && !noGap:
		s.note("%s", what)
		return nil
	case accepted:
		return terminal.Fail(terminal.Unsafe, "%s", what).Because("its new messages must follow an offset gap").Suggest("leave out --no-gap")
	}
	var tries []string
	if j.allKeysFrom != 0 {
		tries = append(tries, shell.Words("--until", "@"+restoring.TimeText(j.allKeysFrom))+"    is the earliest time with all keys")
	}
	return terminal.Fail(terminal.Unsafe, "%s", what).Suggest(append(tries, "an older backup may have all keys", "--accept compact    goes on without those keys")...)
}

// compactOverride is the meaning of --accept compact.
const compactOverride = "a compact topic lack keys, because its copy ends too early"
