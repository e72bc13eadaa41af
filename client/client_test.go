package client_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/millracetest"
	"github.com/millrace/millrace/wire"
)

// front is a client of a real node that has the stream "s".
type front struct {
	*client.Client
	t    *testing.T
	ctx  context.Context
	node *millracetest.Node
}

func newFront(t *testing.T, options client.Options, settings ...millracetest.Option) *front {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	f := &front{t: t, ctx: ctx, node: millracetest.Start(t, settings...)}
	f.Client = f.open(options)
	f.must(f.DeclareStream(ctx, "s", nil))
	return f
}

func (f *front) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *front) open(options client.Options) *client.Client {
	options.Log = cmp.Or(options.Log, slog.New(slog.DiscardHandler))
	c, err := client.Open(f.ctx, client.Config{Addr: f.node.Addr}, options)
	f.must(err)
	f.t.Cleanup(func() { c.Close() })
	return c
}

func (f *front) dial() *client.Conn {
	conn, err := client.Dial(f.ctx, client.Config{Addr: f.node.Addr})
	f.must(err)
	f.t.Cleanup(conn.Abort)
	return conn
}

// numbered returns messages whose ids and routing keys count from first.
func numbered(first, n int) (messages []client.Message) {
	for i := first; i < first+n; i++ {
		messages = append(messages, client.Message{ID: strconv.Itoa(i), RoutingKey: strconv.Itoa(i)})
	}
	return messages
}

// take consumes n messages, and returns their ids.
func (f *front) take(stream, name string, n int) (ids []string) {
	f.t.Helper()
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	f.must(f.Consume(ctx, stream, name, func(_ context.Context, m client.Message) error {
		ids = append(ids, m.ID)
		if len(ids) == n {
			cancel()
		}
		return nil
	}))
	return ids
}

func (f *front) expect(ids []string, first, n int) {
	f.t.Helper()
	if !slices.EqualFunc(ids, numbered(first, n), func(id string, m client.Message) bool { return id == m.ID }) {
		f.t.Fatalf("want %d messages from %d, got %d: %.200s", n, first, len(ids), fmt.Sprint(ids))
	}
}

func TestClient_handlerFails(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.Publish(f.ctx, "s", numbered(0, 10)...))
	broken := errors.New("broken")
	if err := f.Consume(f.ctx, "s", "app", func(_ context.Context, m client.Message) error {
		return map[string]error{"4": broken}[m.ID]
	}); !errors.Is(err, broken) {
		t.Fatalf("got %v", err)
	}
	f.expect(f.take("s", "app", 2), 4, 2)
	func() {
		defer func() { _ = recover() }()
		t.Error(f.Consume(f.ctx, "s", "app", func(context.Context, client.Message) error { panic("broken") }))
	}()
	f.expect(f.take("s", "app", 4), 6, 4)
	f.expect(f.take("s", "", 10), 0, 10)
}

// The node restarts while the handler is in the middle of a chunk, and more chunks are queued.
func TestClient_restartUnderTheHandler(t *testing.T) {
	f := newFront(t, client.Options{Reference: "r"})
	for i := range 30 {
		f.must(f.Publish(f.ctx, "s", numbered(5*i, 5)...))
	}
	for i, name := range []string{"app", ""} {
		ctx, cancel := context.WithCancel(f.ctx)
		var ids []string
		f.must(f.Consume(ctx, "s", name, func(_ context.Context, m client.Message) error {
			ids = append(ids, m.ID)
			switch len(ids) {
			case 7:
				f.node.Stop(t)
				confirmation, err := f.Send(ctx, "s", numbered(150+i, 1)...)
				f.must(err)
				f.node.Restart(t)
				return confirmation.Wait(ctx)
			case 151 + i:
				cancel()
			}
			return nil
		}))
		cancel()
		f.expect(ids, 0, 151+i)
	}
}

// A second member joins in the middle of the partitions, and then the first one leaves.
func TestClient_group(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.DeclareSuperStream(f.ctx, "all", 2, nil))
	var mu sync.Mutex
	seen, sent := map[string]int{}, 0
	heard := make(chan string, 1)
	join := func(member string) (leave func()) {
		ctx, cancel := context.WithCancel(f.ctx)
		done := make(chan error)
		go func() {
			done <- f.Consume(ctx, "all", "app", func(_ context.Context, m client.Message) error {
				mu.Lock()
				seen[m.ID]++
				mu.Unlock()
				select { // the test sets the pace, so chunks stay queued
				case heard <- member:
				case <-ctx.Done():
				}
				return nil
			})
		}()
		return func() { cancel(); f.must(<-done) }
	}
	hear := func() string {
		select {
		case member := <-heard:
			return member
		case <-f.ctx.Done():
			t.Fatal("no member gets a message")
			return ""
		}
	}
	publish := func() {
		f.must(f.Publish(f.ctx, "all", numbered(sent, 20)...))
		sent += 20
	}
	publish()
	leaveA := join("a")
	hear()
	leaveB := join("b")
	for publish(); hear() != "b"; {
		publish()
	}
	leaveA()
	for publish(); ; hear() {
		mu.Lock()
		all := len(seen) == sent
		mu.Unlock()
		if all {
			break
		}
	}
	leaveB()
	for id, times := range seen {
		if times != 1 {
			t.Errorf("message %s was handled %d times", id, times)
		}
	}
}

// The stored offset is where a consumer resumes after a crash. While the handler runs, it covers
// the chunks that are done, and not the message at hand.
func TestClient_storesWhatIsDone(t *testing.T) {
	f := newFront(t, client.Options{})
	for chunk := range 3 {
		f.must(f.Publish(f.ctx, "s", numbered(3*chunk, 3)...))
	}
	conn := f.dial()
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	f.must(f.Consume(ctx, "s", "app", func(_ context.Context, m client.Message) error {
		if m.ID != "6" {
			return nil
		}
		defer cancel()
		for {
			switch stored, err := conn.QueryOffset(f.ctx, "app", "s"); {
			case stored == 5:
				return nil
			case stored > 5 || err != nil && client.Code(err) != wire.CodeNoOffset:
				t.Errorf("the stored offset is %d, want 5: %v", stored, err)
				return nil
			}
		}
	}))
}

// All partitions share the caller's goroutine, so no two calls of the handler overlap.
func TestClient_handlerRunsOnTheCallersGoroutine(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.DeclareSuperStream(f.ctx, "all", 2, nil))
	for _, partition := range []string{"all-0", "all-1"} {
		f.must(f.Publish(f.ctx, partition, client.Message{ID: partition}))
	}
	goroutine := func() string { return strings.Fields(string(debug.Stack()))[1] }
	caller := goroutine()
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	var calls atomic.Int32
	f.must(f.Consume(ctx, "all", "app", func(_ context.Context, m client.Message) error {
		if goroutine() != caller {
			t.Errorf("the message of %s is handled on another goroutine", m.ID)
		}
		if calls.Add(1) == 2 {
			cancel()
		}
		return nil
	}))
	if calls.Load() != 2 {
		t.Errorf("%d messages were handled, want 2", calls.Load())
	}
}

func TestClient_start(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.Publish(f.ctx, "s", numbered(0, 5)...))
	for _, want := range []string{"3", "4"} { // the second run has a stored offset
		ctx, cancel := context.WithCancel(f.ctx)
		var got string
		f.must(f.ConsumeFrom(ctx, "s", "app", wire.FromOffset(3), func(_ context.Context, m client.Message) error {
			got = m.ID
			cancel()
			return nil
		}))
		cancel()
		if got != want {
			t.Errorf("got message %q, want %s", got, want)
		}
	}
}

func TestClient_bindingKeys(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.dial().CreateSuperStream(f.ctx, "by", []string{"by-eu", "by-us"}, []string{"eu", "us"}, nil))
	for _, key := range []string{"", "asia"} {
		if err := f.Publish(f.ctx, "by", client.Message{ID: "not sent", RoutingKey: "us"}, client.Message{RoutingKey: key}); !errors.Is(err, client.ErrNoRoute) {
			t.Errorf("key %q: %v", key, err)
		}
	}
	f.must(f.Publish(f.ctx, "by", client.Message{ID: "0", RoutingKey: "eu"}, client.Message{ID: "1", RoutingKey: "us"}))
	f.expect(f.take("by-us", "", 1), 1, 1)
	if err := f.DeclareSuperStream(f.ctx, "by", 2, nil); client.Code(err) != wire.CodePreconditionFailed {
		t.Errorf("other partitions: %v", err)
	}
}

func TestDeclareStream_limits(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.DeclareStream(f.ctx, "small", map[string]string{"max-bytes": "1000"}))
	f.must(f.DeclareStream(f.ctx, "small", map[string]string{"max-length-bytes": "1000"}))
	f.must(f.DeclareStream(f.ctx, "s", map[string]string{"max-bytes": "1000"}))
	for _, row := range [][4]string{
		{"new", "max-age", "7", "such as 7d"}, {"new", "max-bytes", "much", "such as 20GB"}, {"small", "max-bytes", "5", "other arguments"},
	} {
		err := f.DeclareStream(f.ctx, row[0], map[string]string{row[1]: row[2]})
		if client.Code(err) != wire.CodePreconditionFailed || !strings.Contains(err.Error(), row[3]) {
			t.Errorf("%q: %v", row, err)
		}
	}
}

func TestDeclare_takesTheValuesOfTheCommandLine(t *testing.T) {
	f := newFront(t, client.Options{Patience: 3 * time.Second})
	written := map[string]string{"max-age": "7d", "max-bytes": "20GB", "stream-max-segment-size-bytes": "1MiB"}
	f.must(f.DeclareSuperStream(f.ctx, "all", 2, written))
	f.must(f.DeclareStream(f.ctx, "one", written))
	exact := map[string]string{"max-age": "7D", "max-length-bytes": "20000000000", "stream-max-segment-size-bytes": "1048576"}
	for _, stream := range []string{"all-1", "one"} {
		if err := f.dial().Create(f.ctx, stream, exact); client.Code(err) != wire.CodeStreamAlreadyExists {
			t.Errorf("%s: %v", stream, err)
		}
	}
}

func TestDeclareSuperStream_doesNotRetryABadArgument(t *testing.T) {
	f := newFront(t, client.Options{Patience: time.Second})
	for key, value := range map[string]string{
		"max-age": "soon", "max-length-bytes": "0", "stream-max-segment-size-bytes": "4GB", "stream-filter-size-bytes": "5",
		"initial-cluster-size": "-1", "queue-leader-locator": "near", "stream-initial-offset": "first",
	} {
		err := f.DeclareSuperStream(f.ctx, "all", 2, map[string]string{key: value})
		if client.Code(err) != wire.CodePreconditionFailed || !strings.Contains(err.Error(), key+" is") {
			t.Errorf("%s: %v", key, err)
		}
	}
}

func TestClient_failures(t *testing.T) {
	f := newFront(t, client.Options{})
	ignore := func(context.Context, client.Message) error { return nil }
	for _, err := range []error{f.Publish(f.ctx, "none", client.Message{}), f.Consume(f.ctx, "none", "app", ignore)} {
		if client.Code(err) != wire.CodeStreamDoesNotExist {
			t.Errorf("a missing stream: %v", err)
		}
	}
	f.must(f.DeclareStream(f.ctx, "s", nil))
	if err := f.DeclareStream(f.ctx, "s", map[string]string{"max-age": "1D"}); client.Code(err) != wire.CodePreconditionFailed {
		t.Errorf("other arguments: %v", err)
	}

	_, err := f.Send(f.ctx, "s", client.Message{ID: "0"}, client.Message{Body: make([]byte, 2<<20)}, client.Message{ID: "1"})
	f.must(err)
	if err := f.Flush(f.ctx); !errors.Is(err, client.ErrTooLarge) {
		t.Errorf("a large message: %v", err)
	}
	f.expect(f.take("s", "", 2), 0, 2)

	conn := f.dial()
	if err := f.Consume(f.ctx, "s", "app", func(_ context.Context, m client.Message) error {
		if m.ID == "1" {
			return conn.Delete(f.ctx, "s")
		}
		return nil
	}); client.Code(err) != wire.CodeStreamDoesNotExist {
		t.Errorf("consume a deleted stream: %v", err)
	}
	if err := f.Publish(f.ctx, "s", client.Message{}); client.Code(err) != wire.CodeStreamDoesNotExist {
		t.Errorf("publish to a deleted stream: %v", err)
	}
	f.must(f.DeclareStream(f.ctx, "s", nil))
	f.must(f.Publish(f.ctx, "s", client.Message{}))

	if err := f.Consume(f.ctx, "s", "app", func(context.Context, client.Message) error { return f.Close() }); !errors.Is(err, client.ErrClosed) {
		t.Errorf("consume while the client closes: %v", err)
	}
	if err := f.Publish(f.ctx, "s", client.Message{}); !errors.Is(err, client.ErrClosed) {
		t.Errorf("publish after Close: %v", err)
	}
}

// Close waits for the confirms. More messages are sent than the window holds.
func TestClient_sendAndClose(t *testing.T) {
	f := newFront(t, client.Options{})
	c := f.open(client.Options{})
	for _, m := range numbered(0, 25_000) {
		_, err := c.Send(f.ctx, "s", m)
		f.must(err)
	}
	f.must(c.Close())
	f.expect(f.take("s", "app", 25_000), 0, 25_000)
}

func TestClient_contextEndsTheWaitForABroker(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.Publish(f.ctx, "s", client.Message{}))
	f.node.Stop(t)
	for _, n := range []int{1, 20_000} { // the wait for a confirm, and for space in the outbox
		ctx, cancel := context.WithTimeout(f.ctx, 20*time.Millisecond)
		if err := f.Publish(ctx, "s", make([]client.Message, n)...); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%d messages: %v", n, err)
		}
		cancel()
	}
	f.node.Restart(t)
	f.must(f.Flush(f.ctx))
}

func BenchmarkClient_Send(b *testing.B) {
	c, err := client.Connect(b.Context(), millracetest.Start(b).URL)
	check(err)
	defer c.Close()
	check(c.DeclareStream(b.Context(), "s", nil))
	m := client.Message{Body: make([]byte, 100)}
	b.ReportAllocs()
	for b.Loop() {
		_, err := c.Send(b.Context(), "s", m)
		check(err)
	}
	check(c.Flush(b.Context()))
}

func TestClient_handlerFailsOnTheLastMessage(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.Publish(f.ctx, "s", numbered(0, 1)...))
	failed := errors.New("failed")
	for i := 1; i <= 2; i++ {
		f.must(f.Publish(f.ctx, "s", numbered(i, 1)...))
		err := f.ConsumeFrom(f.ctx, "s", "app", wire.OffsetSpec{Type: wire.OffsetLast}, func(_ context.Context, m client.Message) error {
			if m.ID != "1" {
				t.Errorf("call %d began with message %s, want 1", i, m.ID)
			}
			return failed
		})
		if !errors.Is(err, failed) {
			t.Fatal(err)
		}
	}
}

func TestDeclareSuperStream_acceptsAddedPartitions(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.DeclareSuperStream(f.ctx, "all", 3, nil))
	f.must(f.DeclareSuperStream(f.ctx, "all", 2, nil))
	if err := f.DeclareSuperStream(f.ctx, "all", 4, nil); client.Code(err) != wire.CodePreconditionFailed {
		t.Errorf("a partition is missing: %v", err)
	}
}
