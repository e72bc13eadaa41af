package backups

import (
	"context"
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/backup/plan"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
	"github.com/millrace/millrace/segstore/chunk"
)

// A choice is a backup that a refusal offers.
type choice struct{ path, why string }

// choicesMax bounds the older backups that a refusal lists.
const choicesMax = 5

// checkNewest refuses the first of a folder's backups if an older one may be meant.
func (r *restore) checkNewest(paths []string) error {
	var list []plan.Candidate
	for i, path := range paths {
		m, err := readManifest(path)
		if err == nil {
			list = append(list, plan.CandidateOf(path, m, r.chosen))
		} else if i == 0 { // a damaged older backup is no choice
			return err
		}
	}
	var choices []choice
	for _, c := range plan.ChoicesBeside(list, r.chosen) {
		why := terminal.Sprintf("has %q in %q, which the newest could not save", c.Unsaved.Name, c.Unsaved.VHost)
		if c.Abandoned > 0 {
			why = fmt.Sprintf("has %s; then the cluster was replaced, or all its streams were deleted", output.Plural(c.Abandoned, "stream"))
		}
		choices = append(choices, choice{c.Path, why})
	}
	if len(choices) == 0 {
		r.noteDropped(list)
		return nil
	}
	return refuseNewest("the newest backup lacks streams of an older one", choices, choice{paths[0], "is the newest, with " + output.Plural(len(list[0].Streams), "stream")})
}

// refuseNewest asks the operator to name a backup.
func refuseNewest(why string, older []choice, newest choice) error {
	refusal := terminal.Fail(terminal.Unsafe, "%s, so repeat the command with the path of one backup", why)
	for _, c := range append(older[:min(len(older), choicesMax)], newest) {
		refusal.Suggest(shell.Millrace("restore", c.path).Explained(c.why))
	}
	return refusal
}

// noteDropped counts the streams that were deleted or skipped between the two newest backups.
func (r *restore) noteDropped(list []plan.Candidate) {
	if len(list) < 2 {
		return
	}
	if count := list[0].Lacks(&list[1], r.chosen); count > 0 {
		r.note("the newest backup lacks %s of the previous one, %s", output.Plural(count, "stream"), list[1].Path)
	}
}

// checkPartial refuses the loaded backup if an older one has messages that it could not read. Only a stream's
// file says that it is partial, so this check follows that of the files.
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

// backupsWith returns the backups to offer for some offsets of a stream.
func (r *restore) backupsWith(ctx context.Context, paths []string, stream *archive.Entry, offsets []chunk.Hole) (choices []choice) {
	for _, path := range paths {
		found, whole := r.countIn(ctx, path, stream, offsets)
		why := terminal.Sprintf("has %s of %q in %q that the newest could not read", output.Plural(found, "message"), stream.Name, stream.VHost)
		offer, last := plan.JudgeOlder(found, whole, len(choices))
		if offer && whole {
			choices = append(choices, choice{path, why + ", and that stream is complete"})
		} else if offer {
			choices = append(choices, choice{path, why + ", but is incomplete too"})
		}
		if last {
			break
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
	at := plan.EarlierEntry(m.Streams, stream)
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
