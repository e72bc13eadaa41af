package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/millracetest"
)

// tooLarge passes Send, and fails later.
var tooLarge = client.Message{Body: make([]byte, 2<<20)}

func (f *front) position(stream, name string) uint64 {
	f.t.Helper()
	next, _, err := f.dial().QueryPosition(f.ctx, name, stream)
	f.must(err)
	return next
}

// Five handlers' results fail, and the sixth's is confirmed. Only then do they call Flush.
func TestFlush_tellsEachHandlerOfItsOwnFailure(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.DeclareSuperStream(f.ctx, "all", 6, nil))
	var sent sync.WaitGroup
	for i := range 6 {
		sent.Add(1)
		f.must(f.Publish(f.ctx, fmt.Sprint("all-", i), client.Message{}))
	}
	err := f.ConsumeBatch(f.ctx, "all", "app", client.BatchOptions{}, func(ctx context.Context, batch []client.Message) error {
		result, want := tooLarge, client.ErrTooLarge
		if batch[0].Stream == "all-5" {
			result = client.Message{}
			want = nil
		}
		confirmation, _ := f.Send(ctx, "s", result)
		<-confirmation.Done()
		sent.Done()
		sent.Wait()
		err := f.Flush(ctx)
		if !errors.Is(err, want) {
			t.Errorf("%s: Flush returns %v", batch[0].Stream, err)
		}
		return err
	})
	for i := range 6 {
		if next := f.position(fmt.Sprint("all-", i), "app"); next != uint64(i/5) {
			t.Errorf("partition %d is at %d: %v", i, next, err)
		}
	}
}

func TestFlush_keepsAFailureUntilALaterConfirm(t *testing.T) {
	f := newFront(t, client.Options{})
	failAndRecover := func() {
		_, err := f.Send(f.ctx, "s", tooLarge)
		f.must(err)
		f.must(f.Publish(f.ctx, "s", client.Message{}))
		for range 2 {
			if err := f.Flush(f.ctx); !errors.Is(err, client.ErrTooLarge) {
				t.Errorf("Flush returns %v", err)
			}
			f.must(f.Publish(f.ctx, "s"))
		}
		f.must(f.Publish(f.ctx, "s", client.Message{}))
		f.must(f.Flush(f.ctx))
	}
	failAndRecover()

	// A handler may have sent it with another context, so it is told even after others have recovered.
	if err := f.Consume(f.ctx, "s", "app", func(ctx context.Context, _ client.Message) error {
		failAndRecover()
		return errors.Join(errBroken, f.Flush(ctx))
	}); !errors.Is(err, client.ErrTooLarge) {
		t.Errorf("got %v", err)
	}
}

// The result of message 3 fails, and its handler returns nil.
func TestSend_noOffsetPassesAnUnseenFailure(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.DeclareStream(f.ctx, "out", nil))
	f.must(f.Publish(f.ctx, "s", numbered(0, 6)...))
	for look, want := range map[string]uint64{"never": 3, "later": 3, "flush": 6, "wait": 6} {
		for _, batches := range []bool{false, true} {
			out, name := f.open(client.Options{}), fmt.Sprint(look, batches)
			ctx, cancel := context.WithCancel(f.ctx)
			handle := func(ctx context.Context, m client.Message) error {
				confirmation, err := out.Send(ctx, "out", map[string]client.Message{"3": tooLarge}[m.ID])
				switch {
				case m.ID == "5":
					cancel()
				case look == "later" && m.ID == "4":
					return out.Flush(ctx)
				case look == "flush":
					_ = out.Flush(ctx)
				case look == "wait":
					_ = confirmation.Wait(ctx)
				}
				return err
			}
			var err error
			if batches {
				err = f.ConsumeBatch(ctx, "s", name, client.BatchOptions{Size: 1}, func(ctx context.Context, batch []client.Message) error {
					return handle(ctx, batch[0])
				})
			} else {
				err = f.Consume(ctx, "s", name, handle)
			}
			cancel()
			if next := f.position("s", name); next != want || errors.Is(err, client.ErrTooLarge) != (want == 3) {
				t.Errorf("%s: the position is %d: %v", name, next, err)
			}
			if look == "never" && !strings.Contains(fmt.Sprint(err), "context.Background") {
				t.Errorf("%s: the error names no way out: %v", name, err)
			}
		}
	}
}

// The results go to another node, which is down.
func TestSend_noOffsetPassesAnUnconfirmedMessage(t *testing.T) {
	f := newFront(t, client.Options{})
	other := millracetest.Start(t)
	out, err := client.Connect(f.ctx, other.URL)
	f.must(err)
	defer out.Close()
	f.must(out.DeclareStream(f.ctx, "out", nil))
	f.must(out.Publish(f.ctx, "out", client.Message{}))
	other.Stop(t)
	f.must(f.Publish(f.ctx, "s", client.Message{}))
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	handled, done := make(chan string), make(chan error)
	go func() {
		done <- f.Consume(ctx, "s", "app", func(ctx context.Context, m client.Message) error {
			defer close(handled)
			_, err := out.Send(ctx, "out", m)
			return err
		})
	}()
	f.hear(handled, 1)
	for range 10 {
		if f.position("s", "app") > 0 {
			t.Fatal("the offset has passed the message")
		}
	}
	cancel()
	other.Restart(t)
	f.must(<-done)
	if f.position("s", "app") != 1 {
		t.Error("the offset is not stored after the confirm")
	}
}

// The failure was reported before the handler began, and the handler sends nothing that could clear it.
func TestFlush_oldFailureBlocksNoHandler(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.Publish(f.ctx, "s", client.Message{}))
	_, _ = f.Send(f.ctx, "s", tooLarge)
	_ = f.Flush(f.ctx)
	running, stop := context.WithCancel(f.ctx)
	f.must(f.ConsumeBatch(running, "s", "app", client.BatchOptions{}, func(ctx context.Context, _ []client.Message) error {
		defer stop()
		return f.Flush(ctx)
	}))
}

// A handler uses the service's context, and another goroutine's retry clears its failure before it flushes.
func TestFlush_noOffsetPassesAFailureThatOthersCleared(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.Publish(f.ctx, "s", client.Message{}))
	f.must(f.DeclareStream(f.ctx, "out", nil))
	f.request("PUT", "/permissions/%2F/guest", `{"configure": ".*", "read": ".*", "write": "^s$"}`)
	running, stop := context.WithCancel(f.ctx)
	err := f.ConsumeBatch(running, "s", "app", client.BatchOptions{}, func(context.Context, []client.Message) error {
		defer stop()
		_, _ = f.Send(f.ctx, "out", client.Message{})
		if f.Flush(f.ctx) == nil || f.Publish(f.ctx, "s", client.Message{}) != nil { // as the other goroutine
			t.Error("only the result should be refused")
		}
		return f.Flush(f.ctx)
	})
	if next := f.position("s", "app"); next != 0 || err == nil {
		t.Errorf("the position is %d: %v", next, err)
	}
}
