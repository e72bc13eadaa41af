package bucket

import (
	"cmp"
	"context"
	"errors"
	"iter"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// replicaLog implements saving.Log.
type replicaLog struct{ replica *replication.Replica }

func (l replicaLog) Progress() saving.Progress {
	p := l.replica.Progress()
	return saving.Progress{Epoch: p.Epoch, Changes: p.Changes, Bytes: p.Bytes, Expired: p.Expired, Evicting: p.Evicting, First: l.replica.LogFirst()}
}

func (l replicaLog) Cleaning() layout.Cleaning {
	c := l.replica.CleanedLog()
	return layout.Cleaning{Thinning: layout.ThinningOf(c.Cleaned), Bytes: uint64(c.UserBytes), UnitStart: c.UnitStart}
}

// PauseCleaner reports no failure, because the upload checks what it reads anyway.
func (l replicaLog) PauseCleaner(ctx context.Context) (resume func()) {
	paused := make(chan struct{})
	ctx, resume = context.WithCancel(ctx)
	l.replica.PauseCleaning(func(resume func(), err error) {
		if err == nil {
			context.AfterFunc(ctx, resume)
		}
		close(paused)
	})
	select {
	case <-paused:
	case <-ctx.Done():
	}
	return resume
}

func (l replicaLog) RestorePoint(ctx context.Context) (*saving.RestorePoint, error) {
	point, err := replication.Await(ctx, l.replica.BeginRestorePoint)
	if err != nil {
		return nil, err
	}
	offsets, sequences := backup.TrackingOf(point, false)
	return &saving.RestorePoint{
		Epoch: point.Epoch, Time: point.Time, First: point.LogFirst, Next: point.Next, Digest: point.Digest, Gaps: point.Gaps, Offsets: offsets, Sequences: sequences,
		RewindPoint: point.RewindPoint,
	}, nil
}

var errNotLocal = errors.New("retention has deleted the offset meanwhile")

func (l replicaLog) Read(from chunk.Offset) iter.Seq2[*saving.Chunk, error] {
	return func(yield func(*saving.Chunk, error) bool) {
		reader, err := l.replica.Attach(segstore.Spec{Kind: segstore.AtOffset, Offset: from})
		if err != nil {
			yield(nil, err)
			return
		}
		defer reader.Close()
		reader.KeepPacked()
		reader.VerifyAll() // damage that the reader finds starts a repair
		commit, _ := l.replica.Committed()
		for yieldNext(reader, commit, yield) {
		}
	}
}

// yieldNext reports whether more chunks may follow. It yields none from the bucket, because those lack the log's digests.
func yieldNext(reader *segstore.Reader, commit chunk.LSN, yield func(*saving.Chunk, error) bool) bool {
	if reader.InHistory() {
		yield(nil, whyNotLocal(reader))
		return false
	}
	view, ok, err := reader.Next(commit)
	if !ok && err == nil {
		return false
	}
	if ok {
		defer view.Release()
	}
	if err == nil && reader.InHistory() {
		err = whyNotLocal(reader)
	}
	c := saving.Chunk{Before: view.Header.DigestBefore, After: view.Header.DigestAfter()}
	if err == nil {
		c.Chunk, err = backup.ChunkOf(&view, false)
	}
	return yield(&c, err) && err == nil
}

func whyNotLocal(reader *segstore.Reader) error {
	if damage := reader.Detour(); damage != nil {
		return damage
	}
	return errNotLocal
}

// Totals returns the running totals of bytes and messages at an offset. If the log can't supply them, it
// returns the totals at the stream's start. The messages before the offset then still count towards the
// stream's size, until a part expires.
func (l replicaLog) Totals(stored *catalog.Stored, at chunk.Offset) catalog.Totals {
	if totals, ok := l.totalsAt(stored, at); ok {
		return totals
	}
	return stored.Dropped
}

// totalsAt counts forwards from the stream's start if the log has that. Otherwise it counts back from the end of the parts.
func (l replicaLog) totalsAt(stored *catalog.Stored, at chunk.Offset) (_ catalog.Totals, ok bool) {
	if at >= stored.Next {
		return stored.Totals, true
	}
	segments, _ := l.replica.Segments()
	var before, after catalog.Totals
	var last *segstore.DetailedSegmentStats // of those from at on that hold parts
	hasStart := false
	hasAt := false
	for i := range segments {
		s := &segments[i]
		own := catalog.Totals{Bytes: uint64(s.UserBytes), Messages: s.Records}
		hasStart = hasStart || s.BaseOffset == stored.First
		hasAt = hasAt || s.BaseOffset == at
		switch {
		case s.BaseOffset < stored.First || s.BaseOffset >= stored.Next:
		case s.BaseOffset < at:
			before = before.Plus(own)
		default:
			after = after.Plus(own)
			last = s
		}
	}
	if hasStart || !hasAt {
		return stored.Dropped.Plus(before), hasStart
	}
	unparted, err := l.count(stored.Next, last)
	return stored.Totals.Minus(after.Minus(unparted)), err == nil
}

// count reads a segment from an offset on.
func (l replicaLog) count(from chunk.Offset, s *segstore.DetailedSegmentStats) (t catalog.Totals, _ error) {
	if from >= s.NextOffset {
		return t, nil
	}
	reader, err := l.replica.Attach(segstore.Spec{Kind: segstore.AtOffset, Offset: from})
	if err != nil {
		return t, err
	}
	defer reader.Close()
	reader.KeepPacked() // bytes count as stored
	for reader.Offset() < s.NextOffset {
		view, ok, err := reader.Next(s.LastLSN)
		if !ok {
			return t, cmp.Or(err, errNotLocal)
		}
		t = t.Plus(catalog.Totals{Bytes: uint64(view.Header.UserBytes()), Messages: uint64(view.Header.Messages())})
		view.Release()
	}
	return t, nil
}
