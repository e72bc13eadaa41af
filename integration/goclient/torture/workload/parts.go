package workload

import (
	"path/filepath"
	"time"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/integration/history"
)

// WatchParts records each part in the bucket's folder. The sweep leaves every part there for longer than a pause.
func (w *Workload) WatchParts(folder string) {
	w.bucket = folder
	w.seenParts = map[string]bool{}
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
			w.recorder.Record(history.Event{Part: &history.Part{Stream: stream.(string), First: uint64(p.First), Next: uint64(p.Next)}})
		}
	}
}
