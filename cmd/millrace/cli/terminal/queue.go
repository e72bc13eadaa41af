package terminal

import (
	"context"
	"io"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/wait"
)

// queueBytesMax holds some ten thousand lines, which is more than a node logs in any burst.
const queueBytesMax = 4 << 20

// Queue is a writer that never blocks. A node logs from raft's and the replicas' goroutines, so a full
// pipe would otherwise stop them. Each Write is one line. If the queue is full, it drops the line.
type Queue struct {
	To io.Writer
	// Resumed, if set, is called when the queue has drained after dropping lines. It may write.
	Resumed func(dropped uint64)

	dropped  atomic.Uint64
	reported uint64 // owned by drain
	drained  wait.Broadcast

	mu       sync.Mutex // guards the fields below
	lines    [][]byte
	bytes    int
	draining bool
}

func (q *Queue) Write(line []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bytes+len(line) > queueBytesMax {
		q.dropped.Add(1)
		return len(line), nil
	}
	q.lines = append(q.lines, append([]byte{}, line...))
	q.bytes += len(line)
	if !q.draining {
		q.draining = true
		go q.drain()
	}
	return len(line), nil
}

func (q *Queue) drain() {
	for line := q.next(); line != nil; line = q.next() {
		if _, err := q.To.Write(line); err != nil {
			q.dropped.Add(1)
		} else if dropped := q.Dropped(); dropped > q.reported && q.Resumed != nil && q.isEmpty() {
			q.Resumed(dropped - q.reported)
			q.reported = dropped
		}
	}
}

// next returns the oldest line. If there is none, it ends the draining.
func (q *Queue) next() (line []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.lines) == 0 {
		q.lines = nil
		q.draining = false
		q.drained.Announce()
		return nil
	}
	line = q.lines[0]
	q.lines[0] = nil
	q.lines = q.lines[1:]
	q.bytes -= len(line)
	return line
}

func (q *Queue) isEmpty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.lines) == 0
}

// Dropped counts the lines that did not fit, or could not be written.
func (q *Queue) Dropped() uint64 { return q.dropped.Load() }

// Flush waits until the queue is empty, or ctx ends.
func (q *Queue) Flush(ctx context.Context) {
	q.mu.Lock()
	draining := q.draining
	drained := q.drained.Next()
	q.mu.Unlock()
	if draining {
		select {
		case <-drained:
		case <-ctx.Done():
		}
	}
}
