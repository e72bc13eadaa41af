package harness

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/wire"
)

// Watcher follows a stream on one node, and reconnects as needed. It is one long Reading of the
// stream's ledger, so a record that it has seen must never vanish or change.
type Watcher struct {
	node, stream string
	cancel       context.CancelFunc
	done         chan struct{}

	mu      sync.Mutex // guards reading
	reading *Reading
}

// Watch begins to read a stream on a node, from its first record.
func Watch(n *Node, stream string, ledger *Ledger) *Watcher {
	ctx, cancel := context.WithCancel(context.Background())
	w := &Watcher{node: n.Name, stream: stream, reading: ledger.Read(), cancel: cancel, done: make(chan struct{})}
	w.reading.begun = true // at offset 0
	go func() {
		defer close(w.done)
		for ctx.Err() == nil {
			w.read(ctx, n.Stream)
			select {
			case <-ctx.Done():
			case <-time.After(redial):
			}
		}
	}()
	return w
}

// read reads over one connection, as long as it lasts.
func (w *Watcher) read(ctx context.Context, addr string) {
	attempt, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := client.Dial(attempt, client.Config{Addr: addr, Name: "watcher", Timeout: dialTimeout})
	if err != nil {
		return
	}
	defer conn.Abort()
	ended := make(chan struct{})
	var once sync.Once
	_, err = conn.Subscribe(attempt, client.ConsumerConfig{
		Stream: w.stream, Offset: wire.FromOffset(w.Next()),
		Ended: func(err error) {
			if isAltered(err) { // the next connection would hide it
				w.reading.fail("V2: %w", err)
			}
			once.Do(func() { close(ended) })
		},
		Deliver: func(d *client.Delivery) {
			w.mu.Lock()
			defer w.mu.Unlock()
			for record, err := range d.Records() {
				if err != nil {
					w.reading.fail("V2: %w", err)
					return
				}
				w.reading.Record(uint64(record.Offset), record.Message)
			}
		},
	})
	if err != nil {
		return
	}
	select {
	case <-ended:
	case <-conn.Done():
	case <-ctx.Done():
	}
}

// Next is the offset that the watcher waits for.
func (w *Watcher) Next() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.reading.Next()
}

// Problems returns the violations seen so far, or nil.
func (w *Watcher) Problems() error { return w.reading.Problems() }

// Stop ends the reading.
func (w *Watcher) Stop() {
	w.cancel()
	<-w.done
}

// End stops a watcher that has reached the end of the stream, and judges what it has seen.
func (w *Watcher) End() error {
	w.Stop()
	if err := w.reading.End(); err != nil {
		return fmt.Errorf("consumer of %s on %s: %w", w.stream, w.node, err)
	}
	return nil
}
