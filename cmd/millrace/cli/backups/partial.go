package backups

import (
	"context"
	"math"
	"path/filepath"
	"slices"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/segstore/chunk"
)

// A backup saves what it can read. While the bucket is down, that leaves out the tiered messages, which an older
// backup may have. Neither backup is then right for everybody, so the operator must name one. Only a stream's file
// says that it is partial, so this check follows that of the files.

// checkPartial refuses the loaded backup if an older one has messages that it could not read.
func (r *restore) checkPartial(ctx context.Context) error {
	var choices []choice
	for i, job := range r.jobs {
		if len(r.older) == 0 || job.report.Outcome == skipped || job.report.MayLack == "" {
			continue
		}
		unread, err := unreadOffsets(ctx, job)
		if err != nil {
			return err
		}
		for _, c := range r.backupsWith(ctx, r.older, &r.entries[i], unread) {
			if !slices.ContainsFunc(choices, func(known choice) bool { return known.path == c.path }) {
				choices = append(choices, c)
			}
		}
	}
	if len(choices) == 0 {
		return ctx.Err()
	}
	return refuseNewest("the newest backup lacks messages of an older one", choices, choice{r.report.Backup, "is the newest, and is incomplete"})
}

// unreadOffsets returns the offsets from a file's first one on that have no message in it.
func unreadOffsets(ctx context.Context, job *importJob) (unread []chunk.Hole, _ error) {
	contents, err := job.scan(ctx, func(c *archive.Chunk) error {
		if c.Start() < c.BaseOffset {
			unread = append(unread, chunk.Hole{From: c.Start(), To: c.BaseOffset})
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return append(unread, chunk.Hole{From: contents.Next, To: math.MaxUint64}), nil
}

// backupsWith returns the newest backup that has some of a stream's offsets. If that one is partial too, it adds
// the newest whole one that has some.
func (r *restore) backupsWith(ctx context.Context, paths []string, stream *archive.Entry, offsets []chunk.Hole) (choices []choice) {
	for _, path := range paths {
		found, whole := r.countIn(ctx, path, stream, offsets)
		why := terminal.Sprintf("has %s of %q in %q that the newest could not read", output.Plural(found, "message"), stream.Name, stream.VHost)
		switch {
		case found > 0 && whole:
			return append(choices, choice{path, why + ", and that stream is complete"})
		case whole: // messages that it lacks were deleted or not yet published
			return choices
		case found > 0 && len(choices) == 0:
			choices = append(choices, choice{path, why + ", but is incomplete too"})
		}
	}
	return choices
}

// countIn counts a stream's messages at some offsets in a backup. A damaged backup has none, and is not whole.
func (r *restore) countIn(ctx context.Context, backup string, stream *archive.Entry, offsets []chunk.Hole) (found uint64, whole bool) {
	m, err := readManifest(backup)
	if err != nil {
		return 0, false
	}
	at := slices.IndexFunc(m.Streams, func(e archive.Entry) bool {
		restoredFrom := stream.Restored && e.VHost == stream.VHost && e.Name == stream.Name // a restore keeps the offsets
		return e.Incarnation == stream.Incarnation || restoredFrom
	})
	if at < 0 {
		return 0, false
	}
	contents, err := scanFile(ctx, filepath.Join(backup, m.Streams[at].File()), r.until, func(c *archive.Chunk) error {
		for len(offsets) > 0 && offsets[0].To <= c.BaseOffset {
			offsets = offsets[1:]
		}
		for i := 0; i < len(offsets) && offsets[i].From < c.Next(); i++ {
			found += uint64(min(offsets[i].To, c.Next()) - max(offsets[i].From, c.BaseOffset))
		}
		return nil
	})
	if err != nil {
		return 0, false
	}
	return found, contents.MayLack == ""
}
