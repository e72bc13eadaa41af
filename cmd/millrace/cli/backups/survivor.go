package backups

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
)

// survivor is one attempt to read the best copy of a stream that has no leader. Of the replicas that answer,
// the best is the one whose log ends latest, by epoch and then LSN. Among equals, one without damage wins.
type survivor struct {
	backup.Source
	losses
}

func (v *survivor) path(call string, stream *backup.Stream) string {
	return fmt.Sprintf("%s&node=%s&epoch=%d&lsn=%d", pathOf(call, stream), url.QueryEscape(v.Best.Node), uint64(v.Best.Epoch), uint64(v.Best.LSN))
}

// mayLack says what may be missing from a copy that ends before an offset. It follows the words "read from".
func (v *survivor) mayLack(next chunk.Offset) string {
	text := fmt.Sprintf("the copy on %s, without a quorum%s: confirmed messages from offset %d on may be missing, and the last ones may be unconfirmed",
		v.Best.Node, silence(v.Away), next)
	if v.lost > 0 {
		text += "; " + v.lostText() + " could not be read"
	}
	if v.Best.NoTracking {
		return text + "; its stored offsets and publisher sequences are missing"
	}
	return text + "; its stored offsets may be old"
}

func (s *session) survivorRestorePoint(ctx context.Context, stream *backup.Stream, v *survivor) (*archive.Batch, error) {
	point, err := s.restorePointAt(ctx, v.path("cut", stream))
	if err == nil {
		point.Description.MayLack = v.mayLack(point.Description.Next)
	}
	return point, err
}

// exportSurvivor writes all that a copy can read. Damage becomes an offset gap. The file names no
// incarnation, so no later run continues it and takes such an offset gap for the stream's own.
func (s *session) exportSurvivor(ctx context.Context, stream *backup.Stream, v *survivor, file *os.File) (*streamReport, error) {
	point, err := s.survivorRestorePoint(ctx, stream, v)
	if err != nil {
		return nil, err
	}
	buffer, err := bufferAt(file, 0)
	if err != nil {
		return nil, err
	}
	w := archive.NewWriter(buffer, point.Description.Version(), 0, point.Description.First)
	w.EndAt(s.cutoff.Of(stream))
	end := point.Description.Next
	var last chunk.LSN
	for w.Next() < end {
		batch, err := s.fetch(ctx, fmt.Sprintf("%s&from=%d&to=%d&%s", v.path("chunks", stream), w.Next(), end, backup.RecordsQuery))
		if bucketFails := isRetriable(err) && w.Next() < v.Best.First; bucketFails { // the newest messages have no other backup
			batch, err = s.fetch(ctx, fmt.Sprintf("%s&from=%d&to=%d&%s", v.path("chunks", stream), v.Best.First, end, backup.RecordsQuery))
		}
		if err != nil {
			return nil, err
		}
		if len(batch.Chunks) == 0 {
			// The publishing id of an unsaved message would make the stream drop it as a duplicate when it is sent again.
			point.Sequences = slices.DeleteFunc(point.Sequences, func(q archive.Sequence) bool { return q.LSN > last })
			v.lose(w.Next(), end)
			break
		}
		for _, c := range batch.Chunks {
			if c.Fit(w.Next()); c.Start() > w.Next() {
				v.lose(w.Next(), c.Start())
				c.Hole = c.BaseOffset - w.Next()
				c.MarksLost = true
			}
			if err := w.Add(&c); errors.Is(err, archive.ErrAfterCutoff) {
				end = w.Next()
				break
			} else if err != nil {
				return nil, err
			}
			last = c.LSN
		}
	}
	var saved archive.Contents
	saved.Offsets, point.Description.Starts, _ = s.early.Save(stream, point.Offsets, point.Description.First)
	saved.Next = w.Next()
	saved.RewindOffsets()
	point.Offsets = saved.Offsets
	point.Description.MayLack = v.mayLack(w.Next())
	return finishExport(w, point, buffer, file)
}
