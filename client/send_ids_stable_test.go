package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/segstore/chunk"
)

var stable = client.Options{Reference: "r", StableIDs: true, Compression: chunk.CompressionZstd}

func TestStableIDs_retriedBatch(t *testing.T) {
	f := newFront(t, stable)
	for n := 5; n <= 20; n += 5 {
		_, err := f.Send(f.ctx, "s", identified(0, n)...)
		f.must(err)
	}
	f.must(f.Flush(f.ctx))
	f.expect(f.take("s", "", 20), 0, 20)
}

func TestStableIDs_nameReturns(t *testing.T) {
	f := newFront(t, stable)
	f.must(f.Publish(f.ctx, "s", identified(0, 5)...))
	f.must(f.open(stable).Publish(f.ctx, "s", identified(3, 7)...))
	f.must(f.Publish(f.ctx, "s", identified(8, 7)...))
	f.expect(f.take("s", "", 15), 0, 15)
}

// A call fails. Its ids block higher ones until this client or another has stored them.
func TestStableIDs_nothingOvertakesAFailedCall(t *testing.T) {
	f := newFront(t, stable)
	f.must(f.DeclareSuperStream(f.ctx, "all", 2, nil))
	for _, stream := range []string{"s", "all"} {
		next := 0
		publish := func(c *client.Client, i int, m client.Message) error {
			m.ID = numbered(i, 1)[0].ID
			m.PublishingID = uint64(i + 1)
			m.RoutingKey = "k"
			return c.Publish(f.ctx, stream, m)
		}
		for _, bad := range []client.Message{{FilterValue: strings.Repeat("x", 1<<16)}, {Subject: "\xff"}} {
			for _, byOther := range []bool{false, true} {
				c := f.open(stable)
				if publish(c, next, bad) == nil {
					t.Fatal("a bad message is confirmed")
				}
				if err := publish(c, next+1, client.Message{}); !errors.Is(err, client.ErrOrder) {
					t.Fatalf("%s, message %d: %v", stream, next+1, err)
				}
				mender := c
				if byOther {
					mender = f.open(stable)
				}
				f.must(publish(mender, next, client.Message{}))
				f.must(publish(c, next+1, client.Message{}))
				next += 2
			}
		}
		f.expect(f.take(stream, "", next), 0, next)
	}
}

// The broker would confirm these messages, and drop them.
func TestStableIDs_mistakes(t *testing.T) {
	f := newFront(t, stable)
	if _, err := client.Open(f.ctx, client.Config{Addr: f.node.Addr}, client.Options{StableIDs: true}); err == nil {
		t.Error("the option is accepted without a reference")
	}
	for _, messages := range [][]client.Message{{{}}, {{PublishingID: 2}, {PublishingID: 2}}} {
		if err := f.Publish(f.ctx, "s", messages...); !errors.Is(err, client.ErrOrder) {
			t.Errorf("%d messages: %v", len(messages), err)
		}
	}
	f.must(f.DeclareSuperStream(f.ctx, "all", 2, nil))
	f.must(f.Publish(f.ctx, "all", identified(0, 10)...))
	if err := f.Consume(f.ctx, "all", "app", func(ctx context.Context, m client.Message) error {
		return f.Publish(ctx, "s", client.Message{PublishingID: m.Offset + 1})
	}); !errors.Is(err, client.ErrOrder) {
		t.Errorf("two partitions under one name: %v", err)
	}
}

// Send itself returns ErrTooLarge, so the handler knows which input to put aside.
func TestStableIDs_goesOnAfterTooLarge(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(errors.Join(f.DeclareStream(f.ctx, "out", nil), f.DeclareStream(f.ctx, "dead", nil)))
	f.must(f.Publish(f.ctx, "s", numbered(0, 6)...))
	out := f.open(client.Options{Reference: "r-s", StableIDs: true, Compression: stable.Compression})
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	f.must(f.ConsumeBatch(ctx, "s", "app", client.BatchOptions{}, func(ctx context.Context, batch []client.Message) error {
		for _, m := range batch {
			result := client.Message{ID: m.ID, PublishingID: m.Offset + 1, Body: make([]byte, 100_000)}
			if m.Offset%3 != 1 {
				result.Body = tooLarge.Body
			}
			_, err := out.Send(ctx, "out", result)
			if errors.Is(err, client.ErrTooLarge) {
				err = f.DeadLetter(ctx, "dead", m, err)
			}
			if err != nil {
				return err
			}
			if m.Offset == 5 {
				cancel()
			}
		}
		return out.Flush(ctx)
	}))
	f.must(out.Close())
	if got := fmt.Sprint(f.take("out", "", 2), f.take("dead", "", 4), f.position("s", "app")); got != "[1 4] [0 2 3 5] 6" {
		t.Errorf("the results, the dead letters and the position are %s", got)
	}
}

// Only the large message may be left out. The rest of its call still blocks higher ids.
func TestStableIDs_tooLargeInsideACall(t *testing.T) {
	f := newFront(t, stable)
	messages := identified(0, 4)
	messages[1].Body = tooLarge.Body
	if err := f.Publish(f.ctx, "s", messages[:3]...); !errors.Is(err, client.ErrTooLarge) {
		t.Fatal(err)
	}
	if err := f.Publish(f.ctx, "s", messages[3]); !errors.Is(err, client.ErrOrder) {
		t.Fatal(err)
	}
	f.must(f.Publish(f.ctx, "s", messages[2:]...))
	if got := fmt.Sprint(f.take("s", "", 3)); got != "[0 2 3]" {
		t.Errorf("the stream has %s", got)
	}
}

// A queued message fails because its stream is gone.
func TestStableIDs_nothingOvertakesAQueuedFailure(t *testing.T) {
	f := newFront(t, stable)
	_, err := f.LastPublishingID(f.ctx, "s") // the client now knows the route
	f.must(errors.Join(err, f.dial().Delete(f.ctx, "s")))
	confirmation, err := f.Send(f.ctx, "s", identified(0, 1)...)
	f.must(err)
	if confirmation.Wait(f.ctx) == nil {
		t.Fatal("a missing stream confirms")
	}
	f.must(f.DeclareStream(f.ctx, "s", nil))
	if err := f.Publish(f.ctx, "s", identified(1, 1)...); !errors.Is(err, client.ErrOrder) {
		t.Fatal(err)
	}
	f.must(f.Publish(f.ctx, "s", identified(0, 2)...))
	f.expect(f.take("s", "", 2), 0, 2)
}

// Another process may use the same name for another partition, so the first message must fail already.
func TestStableIDs_referenceMustNameThePartition(t *testing.T) {
	f := newFront(t, stable)
	f.must(f.Publish(f.ctx, "s", identified(0, 1)...))
	if err := f.Consume(f.ctx, "s", "app", func(ctx context.Context, _ client.Message) error {
		return errors.Join(errBroken, f.Publish(ctx, "s", identified(1, 1)...))
	}); !errors.Is(err, client.ErrOrder) {
		t.Error(err)
	}
}
