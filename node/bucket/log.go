package bucket

import (
	"context"
	"errors"
	"iter"

	"github.com/millrace/millrace/admin/backup"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node/bucket/saving"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// replicaLog implements saving.Log.
type replicaLog struct{ replica *replication.Replica }

func (l replicaLog) Progress() saving.Progress { return saving.Progress(l.replica.Progress()) }

func (l replicaLog) Cut(ctx context.Context) (*saving.Cut, error) {
	var cut *replication.Cut
	done := make(chan error, 1)
	l.replica.BeginCut(func(c *replication.Cut, err error) {
		cut = c
		done <- err
	})
	select {
	case err := <-done:
		if err != nil {
			return nil, err
		}
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	offsets, sequences := backup.ReferencesOf(cut, true)
	return &saving.Cut{
		Epoch: cut.Epoch, Time: cut.Time, First: cut.First, Next: cut.Next, Digest: cut.Digest, Skips: cut.Skips, Offsets: offsets, Sequences: sequences,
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
		reader.VerifyAll() // damage that the reader finds starts a repair
		commit, _ := l.replica.Committed()
		for yieldNext(reader, commit, yield) {
		}
	}
}

// yieldNext reports whether more chunks may follow. It yields none from the bucket, because those lack the log's digests.
func yieldNext(reader *segstore.Reader, commit chunk.LSN, yield func(*saving.Chunk, error) bool) bool {
	if reader.InHistory() {
		yield(nil, errNotLocal)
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
		err = errNotLocal
	}
	c := saving.Chunk{Before: view.Header.DigestBefore, After: view.Header.DigestAfter()}
	if err == nil {
		c.Chunk, err = backup.ChunkOf(&view)
	}
	return yield(&c, err) && err == nil
}

func (l replicaLog) Totals(from, to chunk.Offset) (t catalog.Totals) {
	segments, _ := l.replica.Segments() // without a log, the totals only stay too high until the stream is empty
	for i := range segments {
		if s := &segments[i]; from <= s.BaseOffset && s.NextOffset <= to {
			t = t.Plus(catalog.Totals{Bytes: uint64(s.UserBytes), Messages: s.Records})
		}
	}
	return t
}
