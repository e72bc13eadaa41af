package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/node/config"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp"
)

var errBroken = errors.New("broken")

func idsOf(batch []client.Message) (ids []string) {
	for _, m := range batch {
		ids = append(ids, m.ID)
	}
	return ids
}

// takeBatches consumes a stream until it has at least n messages.
func (f *front) takeBatches(stream, name string, options client.BatchOptions, n int) (all []client.Message, sizes []int) {
	f.t.Helper()
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	f.must(f.ConsumeBatch(ctx, stream, name, options, func(_ context.Context, batch []client.Message) error {
		sizes = append(sizes, len(batch))
		all = append(all, batch...)
		if len(all) >= n {
			cancel()
		}
		return nil
	}))
	f.must(f.ctx.Err())
	return all, sizes
}

// join starts a member of the group "app".
func (f *front) join(stream string, options client.BatchOptions, handle client.BatchHandler) (leave func()) {
	ctx, cancel := context.WithCancel(f.ctx)
	done := make(chan error, 1)
	go func() { done <- f.ConsumeBatch(ctx, stream, "app", options, handle) }()
	return func() { cancel(); f.must(<-done) }
}

// hear returns the next n texts of a channel.
func (f *front) hear(from <-chan string, n int) (texts []string) {
	f.t.Helper()
	for range n {
		select {
		case text := <-from:
			texts = append(texts, text)
		case <-f.ctx.Done():
			f.t.Fatalf("got only %q", texts)
		}
	}
	return texts
}

func sendIDs(to chan<- string) client.BatchHandler {
	return func(_ context.Context, batch []client.Message) error {
		for _, m := range batch {
			to <- m.ID
		}
		return nil
	}
}

func resumeAt(saved client.Checkpoint) client.BatchOptions {
	return client.BatchOptions{Resume: func(context.Context, string) (client.Checkpoint, error) { return saved, nil }}
}

func TestConsumeBatch_sizes(t *testing.T) {
	f := newFront(t, client.Options{})
	for i := range 30 { // a batch needs more chunks than there are credits
		f.must(f.Publish(f.ctx, "s", numbered(2*i, 2)...))
	}
	all, sizes := f.takeBatches("s", "app", client.BatchOptions{Size: 25, Linger: time.Hour}, 50)
	f.expect(idsOf(all), 0, 50)
	if !slices.Equal(sizes, []int{25, 25}) {
		t.Errorf("the sizes are %v", sizes)
	}
	all, _ = f.takeBatches("s", "app", client.BatchOptions{Linger: time.Millisecond}, 10)
	f.expect(idsOf(all), 50, 10)

	f.must(f.Publish(f.ctx, "s", slices.Repeat([]client.Message{{Body: make([]byte, 1e6)}}, 10)...))
	_, sizes = f.takeBatches("s", "", client.BatchOptions{Start: wire.FromOffset(60), Linger: time.Hour}, 1)
	if sizes[0] != 9 {
		t.Errorf("a batch has %d MB", sizes[0])
	}
}

func TestConsumeBatch_failedBatchComesAgain(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.Publish(f.ctx, "s", numbered(0, 10)...))
	if err := f.ConsumeBatch(f.ctx, "s", "app", client.BatchOptions{Size: 4, Linger: time.Hour}, func(_ context.Context, batch []client.Message) error {
		return map[string]error{"4": errBroken}[batch[0].ID]
	}); !errors.Is(err, errBroken) {
		t.Fatalf("got %v", err)
	}
	f.expect(f.take("s", "app", 6), 4, 6)
}

// One partition's handler hangs, and another's fails. Each has more chunks than credits.
func TestConsumeBatch_blockedPartitionHoldsUpNoOther(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.DeclareSuperStream(f.ctx, "all", 3, nil))
	got := map[string]chan string{"all-0": make(chan string), "all-1": make(chan string), "all-2": make(chan string)}
	var mended atomic.Bool
	leave := f.join("all", client.BatchOptions{Size: 3, Retry: true}, func(ctx context.Context, batch []client.Message) error {
		if batch[0].Stream == "all-1" && !mended.Load() {
			clear(batch)
			return errBroken
		}
		return sendIDs(got[batch[0].Stream])(ctx, batch)
	})
	for _, partition := range []string{"all-0", "all-1", "all-2"} {
		for i := range 40 {
			f.must(f.Publish(f.ctx, partition, numbered(2*i, 2)...))
		}
	}
	f.expect(f.hear(got["all-2"], 80), 0, 80)
	mended.Store(true)
	f.expect(f.hear(got["all-1"], 80), 0, 80)
	f.expect(f.hear(got["all-0"], 80), 0, 80)
	leave()
}

// Each run is stopped while its handler works, and the handler still needs its context.
func TestConsumeBatch_gracefulStopRepeatsNothing(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.DeclareStream(f.ctx, "out", nil))
	f.must(f.Publish(f.ctx, "s", numbered(0, 20)...))
	for range 4 {
		ctx, cancel := context.WithCancel(f.ctx)
		f.must(f.ConsumeBatch(ctx, "s", "app", client.BatchOptions{Size: 5, Linger: time.Hour}, func(ctx context.Context, batch []client.Message) error {
			cancel()
			return f.Publish(ctx, "out", batch...)
		}))
		cancel()
	}
	f.must(f.Publish(f.ctx, "out", numbered(20, 1)...))
	f.expect(f.take("out", "", 21), 0, 21)
}

func TestConsumeBatch_drainTimeout(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.Publish(f.ctx, "s", numbered(0, 1)...))
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	err := f.ConsumeBatch(ctx, "s", "app", client.BatchOptions{DrainTimeout: time.Millisecond, Retry: true}, func(ctx context.Context, _ []client.Message) error {
		cancel()
		<-ctx.Done()
		return ctx.Err()
	})
	if !strings.Contains(fmt.Sprint(err), "DrainTimeout") {
		t.Errorf("got %v", err)
	}
	f.expect(f.take("s", "app", 1), 0, 1)
}

// A member that keeps failing still hands a partition over, and then drops its batch.
func TestConsumeBatch_rebalance(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.DeclareSuperStream(f.ctx, "all", 2, nil))
	f.must(f.Publish(f.ctx, "all-1", numbered(0, 1)...))
	events := make(chan string, 100)
	member := func(name string) client.BatchOptions {
		return client.BatchOptions{Retry: true, Rebalanced: func(partition string, assigned bool) {
			if partition == "all-1" {
				events <- fmt.Sprint(name, " ", assigned)
			}
		}}
	}
	want := func(want ...string) {
		t.Helper()
		if got := f.hear(events, len(want)); !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	var mended atomic.Bool
	report := sync.OnceFunc(func() { events <- "failed" })
	leaveA := f.join("all", member("a"), func(ctx context.Context, batch []client.Message) error {
		report()
		if !mended.Load() {
			return errBroken
		}
		return sendIDs(events)(ctx, batch)
	})
	want("a true", "failed")
	leaveB := f.join("all", member("b"), sendIDs(events))
	want("a false", "b true", "0")
	mended.Store(true)
	leaveB()
	want("b false", "a true")
	f.node.Stop(t)
	want("a false")
	f.node.Restart(t)
	f.must(f.Publish(f.ctx, "all-1", numbered(1, 1)...))
	want("a true", "1")
	leaveA()
	want("a false")
}

// The node restarts while messages wait for the next batch.
func TestConsumeBatch_restartUnderAnOpenBatch(t *testing.T) {
	f := newFront(t, client.Options{Reference: "r"})
	for _, name := range []string{"app", ""} {
		stream := "of-" + name
		f.must(f.DeclareStream(f.ctx, stream, nil))
		f.must(f.Publish(f.ctx, stream, numbered(0, 6)...))
		got := make(chan string, 100)
		var running sync.WaitGroup
		ctx, cancel := context.WithCancel(f.ctx)
		running.Go(func() {
			if err := f.ConsumeBatch(ctx, stream, name, client.BatchOptions{Size: 4, Linger: time.Hour}, sendIDs(got)); err != nil {
				t.Error(err)
			}
		})
		f.expect(f.hear(got, 4), 0, 4)
		f.node.Restart(t)
		f.must(f.Publish(f.ctx, stream, numbered(6, 10)...))
		f.expect(f.hear(got, 8), 4, 8)
		cancel()
		running.Wait()
	}
}

func TestConsumeBatch_checkpointPrecedesTheStoredOffset(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.Publish(f.ctx, "s", numbered(0, 10)...))
	f.take("s", "app", 2)
	for _, next := range []int{7, 3, 0} {
		all, _ := f.takeBatches("s", "app", resumeAt(client.Checkpoint{Next: uint64(next)}), 10-next)
		f.expect(idsOf(all), next, 10-next)
	}
}

// A worker died between its commit and the store of its offset. Its successor gets no message, and its
// database fails at first.
func TestConsumeBatch_checkpointClearsTheLag(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.Publish(f.ctx, "s", numbered(0, 10)...))
	calls := 0
	options := client.BatchOptions{Resume: func(context.Context, string) (client.Checkpoint, error) {
		calls++
		if calls <= 2 {
			return client.Checkpoint{}, errBroken
		}
		return client.Checkpoint{Next: 10}, nil
	}}
	none := func(context.Context, []client.Message) error { t.Error("a message has come again"); return nil }
	if err := f.ConsumeBatch(f.ctx, "s", "app", options, none); !errors.Is(err, errBroken) {
		t.Fatalf("without Retry: %v", err)
	}
	options.Retry = true
	defer f.join("s", options, none)()
	for conn := f.dial(); ; {
		next, _, err := conn.QueryPosition(f.ctx, "app", "s")
		f.must(err)
		if next == 10 {
			return
		}
	}
}

func TestConsumeBatch_refusesTheCheckpointOfAnEarlierStream(t *testing.T) {
	f := newFront(t, client.Options{})
	f.must(f.Publish(f.ctx, "s", numbered(0, 10)...))
	for _, saved := range []client.Checkpoint{{Next: 11}, {Next: 11, Timestamp: time.Now()}, {Next: 5, Timestamp: time.Now().Add(-time.Hour)}} {
		err := f.ConsumeBatch(f.ctx, "s", "app", resumeAt(saved), func(context.Context, []client.Message) error { return errBroken })
		if !errors.Is(err, client.ErrCheckpoint) {
			t.Errorf("%v: %v", saved, err)
		}
	}
	f.expect(f.take("s", "app", 1), 0, 1)
}

// The database fails for longer than the broker waits for a new member, so the broker closes the connection.
func TestConsumeBatch_resumeOutlastsTheBrokersTimeout(t *testing.T) {
	f := newFront(t, client.Options{}, func(c *config.Config) { c.Broker.ConsumerUpdateTimeout = time.Second })
	f.must(f.Publish(f.ctx, "s", numbered(0, 10)...))
	var calls atomic.Int32
	all, _ := f.takeBatches("s", "app", client.BatchOptions{Retry: true, Resume: func(context.Context, string) (client.Checkpoint, error) {
		if calls.Add(1) <= 5 {
			return client.Checkpoint{}, errBroken
		}
		return client.Checkpoint{Next: 4}, nil
	}}, 6)
	f.expect(idsOf(all), 4, 6)
}

// The matches are scattered, so they take more deliveries than there are credits.
func TestConsumeBatch_filter(t *testing.T) {
	f := newFront(t, client.Options{Compression: chunk.CompressionSnappy})
	var messages []client.Message
	for _, m := range numbered(0, 1000) {
		m.Properties = map[string]any{"region": "eu"}
		messages = append(messages, client.Message{ID: "other"}, m)
	}
	f.must(f.Publish(f.ctx, "s", messages[:1200]...))
	f.must(f.open(client.Options{}).Publish(f.ctx, "s", messages[1200:]...))
	for run := range 2 {
		all, _ := f.takeBatches("s", "app", client.BatchOptions{Filter: "region = 'eu'", Size: 500, Linger: time.Hour}, 500)
		f.expect(idsOf(all), 500*run, 500)
	}
}

func TestConsumeBatch_badOptions(t *testing.T) {
	f := newFront(t, client.Options{})
	for want, options := range map[string]client.BatchOptions{
		"filter is refused": {Filter: "total >"}, "negative": {Size: -1},
		"consumer name": resumeAt(client.Checkpoint{}), "too long": {FilterValues: []string{strings.Repeat("x", 1<<16)}},
	} {
		if err := f.ConsumeBatch(f.ctx, "s", "", options, nil); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("want %q: %v", want, err)
		}
	}
}

func TestDeadLetter_takesAnyMessage(t *testing.T) {
	f := newFront(t, client.Options{})
	raw := amqp.AppendData(nil, []byte("x"))
	for i, row := range []struct {
		message    client.Message
		body       string
		form, kept any
	}{
		{client.Message{Body: []byte("x"), Properties: map[string]any{"own": "kept"}}, "x", nil, "kept"},
		{client.Message{ID: "\xff", Raw: raw}, string(raw), "raw", nil},
		{client.Message{Body: make([]byte, 1<<20)}, "", "omitted", nil},
	} {
		row.message.Stream = "orders"
		row.message.Offset = uint64(i)
		f.must(f.DeadLetter(f.ctx, "s", row.message, errors.New("bad \xff"+strings.Repeat("x", 1<<20))))
		all, _ := f.takeBatches("s", "app", client.BatchOptions{}, 1)
		p := all[0].Properties
		if string(all[0].Body) != row.body || p["dead_letter_body"] != row.form || p["own"] != row.kept ||
			p["dead_letter_stream"] != "orders" || p["dead_letter_offset"] != int64(i) || !strings.HasPrefix(fmt.Sprint(p["dead_letter_reason"]), "bad ?x") {
			t.Errorf("row %d: %.50q with %.50v", i, all[0].Body, p)
		}
	}
}
