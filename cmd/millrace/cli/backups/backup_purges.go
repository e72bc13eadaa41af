package backups

import (
	"context"
	"errors"
	"fmt"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/segstore/chunk"
)

// Kafka Streams purges a repartition topic: it deletes the records as soon as it has processed them. If it does so during
// a backup, and their results' stream is already copied, the backup has neither the records nor the results.

// purgeAttempts bounds how often a backup begins because of purges.
const purgeAttempts = 3

var errPurged = errors.New("a purge has overtaken the backup")

// backUp begins again after a purge. That is quick, because each attempt continues the files of the one before.
func (s *session) backUp(ctx context.Context, folder string, skip []string) (*clusterReport, error) {
	s.noted = map[string]bool{}
	for attempt := 1; ; attempt++ {
		s.repeatsAfterPurge = attempt < purgeAttempts
		var held []string
		s.held = &held
		report, err := s.backUpOnce(ctx, folder, skip)
		s.held = nil
		if errors.Is(err, errPurged) {
			continue
		}
		for _, text := range held {
			s.noteNow("%s", terminal.Paragraph(text))
		}
		return report, err
	}
}

// purgedMeanwhile says what a file that begins at first lacks for a rewind to the early offsets, or returns "". It
// follows the words "read from". While the backup has attempts left, it returns errPurged instead.
func (s *session) purgedMeanwhile(ctx context.Context, stream *backup.Stream, newest []archive.Offset, first chunk.Offset) (string, error) {
	early := s.early[stream.Incarnation]
	switch {
	case s.early == nil, early != nil && !early.known:
		return "", nil // no offset is rewound
	case early == nil:
		early = new(streamOffsets) // the stream is newer
	}
	consumers := archive.Overtaken(newest, early.list, early.first, first)
	if len(consumers) == 0 {
		return "", nil
	}
	now, err := s.lookUp(ctx, stream.VHost, stream.Name) // this may be its first purge
	if err != nil || now == nil || !now.Purged {
		return "", err
	}
	if s.repeatsAfterPurge {
		s.noteNow("%q has processed and deleted records of %q in %q, so the backup reads the offsets again", consumers[0], stream.Name, stream.VHost)
		return "", errPurged
	}
	return fmt.Sprintf("its leader without the records before offset %d, which %q has processed and deleted during the backup, so their results may be missing",
		first, consumers[0]), nil
}
