package rig

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/segstore/chunk"
)

// TrackingSettings make rolls, control rolls and compactions happen within seconds.
var TrackingSettings = []string{
	"MILLRACE_TRACKING__INTERVAL_MIN=5ms", "MILLRACE_TRACKING__INTERVAL_MAX=20ms",
	"MILLRACE_TRACKING__INTERVAL_LONGEST=50ms", "MILLRACE_TRACKING__CONTROL_ROLL_BYTES=4096",
}

const (
	TrackingReferences = 50
	// A test judges the counts only after it has reached these amounts.
	TrackingDroppedLeast = 10_000
	TrackingRetired      = 2_000
)

// TrackingNode is a node whose stream "orders" gets both messages and stored offsets.
type TrackingNode struct {
	T      *testing.T
	Node   *harness.Node
	Conn   *client.Conn
	Id     uint64
	Stored uint64
}

// Publish publishes simple entries and a sub-batch. Each record of the sub-batch counts as a
// message.
func (d *TrackingNode) Publish() {
	d.T.Helper()
	ctx, cancel := context.WithTimeout(d.T.Context(), UsableWithin)
	defer cancel()
	pub, err := d.Conn.DeclarePublisher(ctx, client.PublisherConfig{Stream: "orders"})
	if err != nil {
		d.T.Fatal(err)
	}
	message := func() []byte { d.Id++; return harness.AppendMessage(nil, 1, d.Id, 100) }
	for range 400 {
		if err := pub.Send(d.Id, message()); err != nil {
			d.T.Fatal(err)
		}
	}
	if err := pub.SendSubBatch(d.Id, chunk.CompressionGzip, message(), message(), message(), message(), message(), message(), message()); err != nil {
		d.T.Fatal(err)
	}
	if err := pub.Drain(ctx); err != nil {
		d.T.Fatal(err)
	}
	if err := pub.Close(ctx); err != nil {
		d.T.Fatal(err)
	}
}

// Store stores an offset under each reference, and waits until they are written.
func (d *TrackingNode) Store() {
	d.T.Helper()
	d.Stored++
	for i := range TrackingReferences {
		if err := d.Conn.StoreOffset(fmt.Sprintf("reader-%02d", i), "orders", d.Stored); err != nil {
			d.T.Fatal(err)
		}
	}
	d.Until("V13: stored offsets are written", func(s *admin.Stream) bool {
		return s.StoredOffsets == TrackingReferences && s.StoredOffsetsPending == 0
	})
}

// Until waits until the stream's description meets a condition.
func (d *TrackingNode) Until(what string, condition func(*admin.Stream) bool) {
	d.T.Helper()
	for deadline := time.Now().Add(UsableWithin); ; {
		s := GetJSON[admin.Stream](d.T, d.Node, "/api/v1/streams/%2F/orders")
		if condition(&s) {
			return
		}
		if time.Now().After(deadline) {
			d.T.Fatalf("still not: %s: %+v", what, s)
		}
	}
}

func (d *TrackingNode) LastOffset() int64 {
	d.T.Helper()
	stats, err := d.Conn.Stats(d.T.Context(), "orders")
	if err != nil {
		d.T.Fatal(err)
	}
	return stats["committed_offset"]
}
