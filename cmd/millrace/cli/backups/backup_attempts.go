package backups

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/segstore/chunk"
)

// A backup begins again if a stream can't be saved as it was at the cutoff. That has three causes:
//
//   - Records that a consumer has processed since the cutoff are deleted before they are copied. The backup would then have
//     neither the records nor their results. Kafka Streams purges its repartition topics like that, and a short
//     retention can do it too.
//   - The stream has missed the cutoff, and can be read now.
//   - The cleaner of a compact topic has run although it was paused, as after a node's restart.

// backupAttempts bounds how often a backup begins.
const backupAttempts = 3

var errAgain = errors.New("the backup must begin again")

// attempts is what a backup's attempts know of each other. It is safe for concurrent use.
type attempts struct {
	mu      sync.Mutex
	left    int  // after the present one
	spoiled bool // the present one
	// overtaken has the streams whose deletions have spoiled an attempt.
	overtaken map[chunk.Incarnation]bool
}

// backUp makes the attempts. A later one is quick, because it continues the files of the one before.
func (s *session) backUp(ctx context.Context, folder string, skip []string) (*clusterReport, error) {
	s.noted = map[string]bool{}
	s.attempts = &attempts{left: backupAttempts, overtaken: map[chunk.Incarnation]bool{}}
	for {
		s.attempts.left--
		s.attempts.spoiled = false
		var held []string
		s.held = &held
		report, err := s.backUpOnce(ctx, folder, skip)
		s.held = nil
		if errors.Is(err, errAgain) {
			continue
		}
		for _, text := range held {
			s.noteNow("%s", terminal.Paragraph(text))
		}
		return report, err
	}
}

// spoil asks for another attempt, and reports whether there will be one.
func (a *attempts) spoil(stream *backup.Stream, overtaken bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if overtaken {
		a.overtaken[stream.Incarnation] = true
	}
	a.spoiled = a.left > 0
	return a.spoiled
}

const laterThanOthers = "its leader later than the other streams, so it may have messages whose predecessors in those are missing"

// checkCutoff says why a leader's file that begins at first does not fit the cutoff, or returns "". The text follows the
// words "read from". While the backup has attempts left, it asks for another.
func (s *session) checkCutoff(stream *backup.Stream, overtaken []string, first chunk.Offset) string {
	if s.cutoff.Missed(stream) {
		if s.attempts.spoil(stream, false) {
			s.noteNow("%q in %q could not be read when the backup began, so the backup begins again", stream.Name, stream.VHost)
		}
		return laterThanOthers
	}
	if len(overtaken) == 0 {
		return ""
	}
	if s.attempts.spoil(stream, true) {
		s.noteNow("records of %q in %q that %q has just processed are deleted, so the backup begins again", stream.Name, stream.VHost, overtaken[0])
	}
	return fmt.Sprintf("its leader without the records before offset %d, which were deleted after %q had processed them during the backup, so their results may be missing",
		first, overtaken[0])
}
