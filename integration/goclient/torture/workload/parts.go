package workload

import (
	"bytes"
	"os"
	"path/filepath"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/integration/history"
)

// WatchParts records each part in the bucket's folder. The sweep leaves every part there for longer than a pause.
func (w *Workload) WatchParts(folder string) {
	w.bucket = folder
	w.seenParts = map[string]bool{}
	if w.table != nil {
		w.running.Go(w.watchSavedTable)
	}
	w.running.Go(func() {
		for more := true; more; {
			more = w.sleep(time.Second)
			w.recordParts()
		}
	})
}

// recordParts records the parts that are new since its last call.
func (w *Workload) recordParts() {
	if w.bucket == "" {
		return
	}
	files, _ := filepath.Glob(filepath.Join(w.bucket, "*", layout.PartsPrefix, "*", "*")) // the pattern is valid
	for _, file := range files {
		incarnation := filepath.Base(filepath.Dir(file))
		stream, known := w.names.Load(incarnation)
		if p, ok := layout.ParsePart(layout.PartsPrefix + incarnation + "/" + filepath.Base(file)); ok && known && !w.seenParts[file] {
			w.seenParts[file] = true
			part := &history.Part{Stream: stream.(string), First: uint64(p.First), Next: uint64(p.Next)}
			if part.Stream == PackedStream {
				part.PackedChunks = packedChunksIn(file)
			}
			w.recorder.Record(history.Event{Part: part})
		}
	}
}

// packedChunksIn ignores errors, because a merge may have deleted the part. The run fails if it counts none at all.
func packedChunksIn(file string) (count int) {
	content, _ := os.ReadFile(file)
	_, _ = archive.Scan(bytes.NewReader(content), archive.Forever, func(c *archive.Chunk) error {
		if c.Packed() {
			count++
		}
		return nil
	})
	return count
}
