package segstore

import (
	"errors"
	"fmt"
	"io"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
)

// finishTruncation completes a truncation that MANIFEST records as begun (rule C3 in
// replication/PROTOCOL.md). tidy has removed the files above it. If a bad chunk hides the position
// of the truncation, endTruncation completes it after the scan.
func (r *recovery) finishTruncation() error {
	if !r.segments.state.TruncationOpen {
		return nil
	}
	n := r.segments.state.TruncateAfter
	r.mark = min(r.mark, n)
	if err := r.folder.syncer.Await(func(done func(error)) { r.progress.lowerMark(n, done) }); err != nil {
		return err
	}
	end, _, _, _ := r.segments.state.End()
	if name, ok := r.newest(end); ok {
		found, err := r.truncateFile(name, n)
		if err != nil || !found {
			return err
		}
	}
	if err := r.folder.fs.SyncDir(r.folder.dir); err != nil {
		return err
	}
	r.TruncationDone = true
	return r.record(&manifest.Record{Kind: manifest.KindTruncateDone, LSN: n})
}

// endTruncation closes a truncation that is still open, at the tail that the scan has reached.
// Otherwise the next start would truncate everything appended until then. A damaged log accepts no
// appends, so its truncation stays open.
func (r *recovery) endTruncation() error {
	if !r.segments.state.TruncationOpen || r.progress.damage != nil {
		return nil
	}
	r.TruncationDone = true
	return r.truncateAtTail()
}

// truncateAtTail records a finished truncation that takes no chunk.
func (r *recovery) truncateAtTail() error {
	for _, kind := range []manifest.Kind{manifest.KindTruncate, manifest.KindTruncateDone} {
		if err := r.record(&manifest.Record{Kind: kind, LSN: r.progress.tail.LSN}); err != nil {
			return err
		}
	}
	return nil
}

// truncateFile truncates a file after the chunk n, which drops its footer too. found is false if a
// bad chunk comes before.
func (r *recovery) truncateFile(name manifest.Name, n chunk.LSN) (found bool, err error) {
	from, err := r.dropCaches(name, n)
	if err != nil {
		return false, err
	}
	f, err := r.openFile(name, true)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	position, err := endOf(f, r.folder.inc, n, from, r.files[name])
	if err != nil {
		if errors.Is(err, segfile.ErrRead) {
			return false, err
		}
		return false, nil
	}
	if err := f.Truncate(position); err != nil {
		return false, err
	}
	r.files[name] = position
	return true, r.sync(f)
}

// dropCaches removes the indexes of a file that is truncated after n, and the checkpoint if it
// reaches beyond n. It returns the position from which to search for the chunk n.
func (r *recovery) dropCaches(name manifest.Name, n chunk.LSN) (from int64, err error) {
	stale := r.indexes[name]
	delete(r.indexes, name)
	b, exists, err := readIfThere(r.folder.fs, r.folder.file(segfile.CheckpointName))
	if err != nil {
		return 0, err
	}
	c, bad := segfile.DecodeCheckpoint(r.folder.inc, b)
	switch {
	case bad == nil && c.Summary.Name() == name && c.Summary.LastLSN <= n && c.LastAt <= r.files[name]:
		from = c.LastAt
	case exists:
		stale = append(stale, segfile.CheckpointName)
	}
	for _, file := range stale {
		if err := r.remove(file); err != nil {
			return 0, err
		}
	}
	return from, nil
}

// endOf returns the position after the last chunk at or below n. It searches between from,
// which must not lie beyond that chunk, and the footer or limit. A bad chunk on the way is
// an error.
func endOf(f io.ReaderAt, inc chunk.Incarnation, n chunk.LSN, from, limit int64) (int64, error) {
	if s, err := segfile.ReadFooter(f, inc, limit); err == nil {
		limit = s.Size
	}
	w := segfile.NewWalker(f, inc, min(from, limit), limit, false)
	for {
		h, _, _, at, err := w.Next()
		switch {
		case errors.Is(err, io.EOF):
			return at, nil
		case err != nil:
			return at, fmt.Errorf("look for chunk %d: %w", n, err)
		case h.LSN > n:
			return at, nil
		case h.LSN == n:
			return w.Position, nil
		}
	}
}

// reopen unseals the last segment if no file follows it, because the next chunk may belong to it.
// It does so by a truncation at the segment's last chunk.
func (r *recovery) reopen() (bool, error) {
	if len(r.segments.state.Segments) == 0 {
		return false, nil
	}
	last := r.segments.state.Segments[len(r.segments.state.Segments)-1]
	if last.Generation > 0 || r.files[last.Name()] != last.FileSize() || r.mark > last.LastLSN {
		// A compacted segment is never the last one unless something was lost,
		// and a damaged one must keep its summary.
		return false, nil
	}
	if err := r.record(&manifest.Record{Kind: manifest.KindTruncate, LSN: last.LastLSN}); err != nil {
		return false, err
	}
	was := r.TruncationDone
	if err := r.finishTruncation(); err != nil {
		return false, err
	}
	r.TruncationDone = was
	r.Reopened = true
	return true, nil
}
