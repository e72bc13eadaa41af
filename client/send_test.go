package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// identified is numbered with the publishing ids 10, 20 and so on.
func identified(first, n int) []client.Message {
	messages := numbered(first, n)
	for i := range messages {
		messages[i].PublishingID = uint64(10 * (first + i + 1))
	}
	return messages
}

// Each run sends all messages from the first, so a sub-batch would mix old and new ones.
func TestPublishingID_acrossRuns(t *testing.T) {
	f := newFront(t, client.Options{})
	for run, compression := range []chunk.Compression{chunk.CompressionNone, chunk.CompressionZstd, chunk.CompressionGzip, chunk.CompressionNone} {
		c := f.open(client.Options{Reference: "r", Compression: compression})
		if last, err := c.LastPublishingID(f.ctx, "s"); err != nil || last != uint64(7000*run) {
			t.Fatalf("run %d begins after %d: %v", run, last, err)
		}
		f.must(c.Publish(f.ctx, "s", identified(0, 700*(run+1))...))
		f.must(c.Close())
	}
	f.expect(f.take("s", "", 2800), 0, 2800)
}

func TestLastPublishingID_isThatOfTheSlowestPartition(t *testing.T) {
	f := newFront(t, client.Options{Reference: "r"})
	f.must(f.DeclareSuperStream(f.ctx, "all", 3, nil))
	for i, id := range []uint64{9, 4, 7} {
		f.must(f.Publish(f.ctx, fmt.Sprint("all-", i), client.Message{PublishingID: id}))
	}
	if last, err := f.LastPublishingID(f.ctx, "all"); last != 4 {
		t.Errorf("got %d, %v", last, err)
	}
}

// The broker would confirm these messages, and drop them or later ones.
func TestPublishingID_mistakes(t *testing.T) {
	f := newFront(t, client.Options{Reference: "r"})
	if err := f.open(client.Options{}).Publish(f.ctx, "s", identified(0, 1)...); err == nil {
		t.Error("an id is accepted without a reference")
	}
	f.must(f.Publish(f.ctx, "s", identified(0, 1)...))
	for _, id := range []uint64{0, 5, 10} {
		if err := f.Publish(f.ctx, "s", client.Message{PublishingID: id}); !errors.Is(err, client.ErrOrder) {
			t.Errorf("id %d: %v", id, err)
		}
	}
}

func TestPublishingID_nothingOvertakesAFailedMessage(t *testing.T) {
	f := newFront(t, client.Options{Reference: "r"})
	fails := func(c *client.Client, messages []client.Message, want error) {
		t.Helper()
		if err := c.Publish(f.ctx, "s", messages...); !errors.Is(err, want) {
			t.Fatalf("got %v, want %v", err, want)
		}
	}
	c := f.open(client.Options{Reference: "r"})
	messages := identified(0, 3)
	messages[1].Body = make([]byte, 2<<20)
	fails(c, messages, client.ErrTooLarge)
	fails(c, identified(3, 1), client.ErrTooLarge)

	c = f.open(client.Options{Reference: "r", Patience: 100 * time.Millisecond})
	f.must(c.Publish(f.ctx, "s", identified(0, 4)...))
	f.node.Stop(t)
	fails(c, identified(4, 1), client.ErrNoBroker)
	f.node.Restart(t)
	// It gets ErrOrder if the publisher gave up before the last call was queued.
	if err := c.Publish(f.ctx, "s", identified(5, 1)...); !errors.Is(err, client.ErrNoBroker) && !errors.Is(err, client.ErrOrder) {
		t.Fatalf("got %v", err)
	}

	f.must(f.Publish(f.ctx, "s", identified(0, 6)...))
	f.expect(f.take("s", "", 6), 0, 6)
}

func TestClient_compression(t *testing.T) {
	f := newFront(t, client.Options{Compression: chunk.CompressionZstd, Reference: "r"})
	messages := numbered(0, 3000)
	for i := range messages {
		messages[i].Body = make([]byte, 1000)
	}
	messages[100].Body = make([]byte, 300_000)
	messages[200].FilterValue = "eu"
	f.must(f.Publish(f.ctx, "s", messages[:1500]...))
	f.node.Stop(t)
	_, err := f.Send(f.ctx, "s", messages[1500:]...)
	f.must(err)
	f.node.Restart(t)
	f.must(f.Flush(f.ctx))
	f.expect(f.take("s", "", 3000), 0, 3000)

	conn, end := f.dial(), make(chan string, 1)
	_, err = conn.Subscribe(f.ctx, client.ConsumerConfig{Stream: "s", Offset: wire.FromOffset(0), Deliver: func(d *client.Delivery) {
		if d.Header.Next() == 3000 {
			end <- ""
		}
	}})
	f.must(err)
	f.hear(end, 1)
	if conn.Received() > 1e6 {
		t.Errorf("3 MB of zeros take %d bytes", conn.Received())
	}
}

func TestClient_filterValues(t *testing.T) {
	f := newFront(t, client.Options{Compression: chunk.CompressionGzip})
	for _, m := range numbered(0, 3) {
		m.FilterValue = "eu"
		f.must(f.Publish(f.ctx, "s", client.Message{ID: "other", FilterValue: "us"}))
		f.must(f.Publish(f.ctx, "s", m))
	}
	all, _ := f.takeBatches("s", "app", client.BatchOptions{FilterValues: []string{"asia", "eu"}}, 3)
	f.expect(idsOf(all), 0, 3)
}

func TestPublishingID_nothingOvertakesACallThatQueuedNothing(t *testing.T) {
	f := newFront(t, client.Options{Reference: "r"})
	ended, cancel := context.WithCancel(f.ctx)
	cancel()
	if err := f.Publish(ended, "s", client.Message{PublishingID: 1}, client.Message{PublishingID: 2}); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	for id := uint64(1); id <= 2; id++ {
		if err := f.Publish(f.ctx, "s", client.Message{PublishingID: 3}); !errors.Is(err, client.ErrOrder) {
			t.Fatalf("id 3 before id %d: %v", id, err)
		}
		f.must(f.Publish(f.ctx, "s", client.Message{PublishingID: id}))
	}
	f.must(f.Publish(f.ctx, "s", client.Message{PublishingID: 3}))
}
