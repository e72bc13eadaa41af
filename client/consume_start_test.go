package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/wire"
)

// A consumer starts at "next" on an empty stream, and ends before it has finished a message. Its
// next run must begin at offset 0.
func TestClient_keepsItsStartOnAnEmptyStream(t *testing.T) {
	f := newFront(t, client.Options{})
	next, stop := wire.OffsetSpec{Type: wire.OffsetNext}, errors.New("stop")
	// first publishes until a run of the consumer has failed at its first message.
	first := func(stream string) (offset uint64) {
		done := make(chan error)
		go func() {
			done <- f.ConsumeFrom(f.ctx, stream, "app", next, func(_ context.Context, m client.Message) error {
				offset = m.Offset
				return stop
			})
		}()
		for tick := time.Tick(200 * time.Millisecond); ; {
			select {
			case err := <-done:
				if !errors.Is(err, stop) {
					t.Fatal(err)
				}
				return offset
			case <-tick:
				f.must(f.Publish(f.ctx, stream, numbered(0, 1)...))
			}
		}
	}
	stream := "s"
	for first(stream) != 0 { // the message came before the subscription
		stream += "s"
		f.must(f.DeclareStream(f.ctx, stream, nil))
	}
	if offset := first(stream); offset != 0 {
		t.Errorf("the second run begins at offset %d", offset)
	}
	if offset, err := f.dial().QueryOffset(f.ctx, "app", stream); client.Code(err) != wire.CodeNoOffset {
		t.Errorf("QueryOffset answers %d, %v", offset, err)
	}
}
