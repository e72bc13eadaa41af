package rig

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
)

// Follower is one subscription that reads a stream from its first message, and never subscribes again.
type Follower struct {
	t      *testing.T
	node   *harness.Node
	stream *LoadedStream
	next   atomic.Uint64
	stop   context.CancelFunc
	ended  chan error

	reading *harness.Reading // owned by the subscription until it has ended
}

// Follow starts a Follower on a node.
func Follow(t *testing.T, n *harness.Node, s *LoadedStream) *Follower {
	t.Helper()
	conn := Dial(t, n)
	ctx, stop := context.WithCancel(t.Context())
	f := &Follower{t: t, node: n, stream: s, stop: stop, ended: make(chan error, 1), reading: s.Ledger.Read()}
	harness.ReportAtEnd(t, f.reading.Problems)
	go func() {
		defer conn.Abort()
		f.ended <- ReadRecords(ctx, conn, s.Name, FromFirst, ^uint64(0), func(record client.Record) error {
			f.reading.Record(uint64(record.Offset), record.Message)
			f.next.Store(uint64(record.Offset) + 1)
			return nil
		})
	}()
	return f
}

// CatchUp waits until the Follower has as many messages as are confirmed now. It fails if the subscription ends.
func (f *Follower) CatchUp() {
	f.t.Helper()
	_, confirmed := f.stream.Ledger.Counts()
	Retry(f.t, UsableWithin, func() error {
		f.failIfEnded()
		if next := f.next.Load(); next < confirmed {
			return fmt.Errorf("V10: the consumer on %s has %d of %d messages", f.node.Name, next, confirmed)
		}
		return nil
	})
}

// Source waits until the Follower's node lists it with a source, and returns that. It fails if the subscription ends.
func (f *Follower) Source() (source string) {
	f.t.Helper()
	Eventually(f.t, f.node.Name+" lists the consumer's source", func() bool {
		f.failIfEnded()
		for _, c := range GetJSON[admin.Across[admin.Consumer]](f.t, f.node, "/api/v1/consumers?node="+f.node.Name).Items {
			if c.Stream == f.stream.Name {
				source = c.Source
			}
		}
		return source != ""
	})
	return source
}

func (f *Follower) failIfEnded() {
	f.t.Helper()
	if len(f.ended) > 0 {
		f.t.Fatalf("the subscription on %s has ended: %v", f.node.Name, <-f.ended)
	}
}

// Finish catches up and unsubscribes. The Follower must have got each message once and in order.
func (f *Follower) Finish() {
	f.t.Helper()
	f.CatchUp()
	f.stop()
	if err := <-f.ended; !errors.Is(err, context.Canceled) {
		f.t.Errorf("the subscription on %s has ended: %v", f.node.Name, err)
	}
	harness.Must(f.t, f.reading.End())
}
