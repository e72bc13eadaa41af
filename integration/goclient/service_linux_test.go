package goclient

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/chunk"
)

// What our client offers to services works on RabbitMQ too, or is refused with the reason.
func TestRabbitMQ_servesOurClient(t *testing.T) {
	addr := "127.0.0.1:" + freePort()
	startRabbit(t, "stream.listeners.tcp.1 = "+addr, "stream.advertised_host = 127.0.0.1")
	servesOurClient(t, addr, client.ErrExpression)
}

func TestLastRelease_servesOurClient(t *testing.T) {
	t.Parallel()
	servesOurClient(t, harness.LastRelease.Start(t).Stream, nil)
}

func servesOurClient(t *testing.T, addr string, expressionErr error) {
	ctx, cancel := context.WithTimeout(t.Context(), hangs)
	defer cancel()
	rig.Retry(t, hangs, func() error {
		conn, err := client.Dial(ctx, client.Config{Addr: addr})
		if err != nil {
			return err
		}
		return conn.Close()
	})
	open := func(options client.Options) *client.Client {
		c := must(client.Open(ctx, client.Config{Addr: addr}, options))
		t.Cleanup(func() { c.Close() })
		return c
	}
	c := open(client.Options{})
	// first returns the first batch of a run, which it stops while the handler works.
	first := func(t *testing.T, stream, name string, options client.BatchOptions) (got []client.Message) {
		running, stop := context.WithCancel(ctx)
		defer stop()
		harness.Must(t, c.ConsumeBatch(running, stream, name, options, func(ctx context.Context, batch []client.Message) error {
			stop()
			got = batch
			return ctx.Err()
		}))
		harness.Must(t, ctx.Err())
		return got
	}

	t.Run("arguments", func(t *testing.T) {
		harness.Must(t, c.DeclareSuperStream(ctx, "aged", 2, map[string]string{"max-age": "7d", "max-bytes": "20GB"}))
		if err := c.DeclareSuperStream(ctx, "bad", 2, map[string]string{"max-age": "soon"}); !strings.Contains(fmt.Sprint(err), "such as 7d") {
			t.Errorf("a bad age: %v", err)
		}
		harness.Must(t, c.DeclareSuperStream(ctx, "bad", 2, nil)) // the mistake has left nothing behind
	})
	t.Run("publishing ids, compression, stops and checkpoints", func(t *testing.T) {
		harness.Must(t, c.DeclareStream(ctx, "s", nil))
		for run := range 5 {
			publisher := open(client.Options{Reference: "r", Compression: chunk.Compression(run)})
			if last := must(publisher.LastPublishingID(ctx, "s")); last != uint64(100*run) {
				t.Errorf("run %d begins after %d", run, last)
			}
			harness.Must(t, publisher.Publish(ctx, "s", identifiedMessages(100*(run+1))...))
			harness.Must(t, publisher.Close())
		}
		var saved client.Checkpoint
		for run := range 10 {
			batch := first(t, "s", "app", client.BatchOptions{Size: 50, Linger: hangs})
			if batch[0].ID != strconv.Itoa(50*run+1) || batch[49].ID != strconv.Itoa(50*run+50) {
				t.Fatalf("run %d has the messages %s to %s", run, batch[0].ID, batch[49].ID)
			}
			saved = client.Checkpoint{Next: batch[9].Offset + 1, Timestamp: batch[9].Timestamp}
		}
		resume := func(context.Context, string) (client.Checkpoint, error) { return saved, nil }
		if id := first(t, "s", "app", client.BatchOptions{Resume: resume})[0].ID; id != "461" {
			t.Errorf("message %s follows the checkpoint", id)
		}
	})
	t.Run("filters and dead letters", func(t *testing.T) {
		harness.Must(t, errors.Join(c.DeclareStream(ctx, "regions", nil), c.DeclareStream(ctx, "dead", nil)))
		for _, region := range []string{"us", "eu"} {
			harness.Must(t, c.Publish(ctx, "regions", client.Message{ID: region, FilterValue: region}))
		}
		m := first(t, "regions", "app", client.BatchOptions{FilterValues: []string{"eu"}})[0]
		harness.Must(t, c.DeadLetter(ctx, "dead", m, errors.New("bad")))
		if letter := first(t, "dead", "", client.BatchOptions{})[0]; letter.ID != "eu" || letter.Properties["dead_letter_reason"] != "bad" {
			t.Errorf("the dead letter is %+v", letter)
		}
		if expressionErr == nil {
			return
		}
		err := c.ConsumeBatch(ctx, "regions", "app", client.BatchOptions{Filter: "region = 'eu'"}, nil)
		t.Log(err)
		if !errors.Is(err, expressionErr) {
			t.Error("an expression is not refused")
		}
	})
	t.Run("stable ids", func(t *testing.T) {
		harness.Must(t, c.DeclareStream(ctx, "stable", nil))
		publisher := open(client.Options{Reference: "r", StableIDs: true})
		for _, count := range []int{10, 5, 20} {
			harness.Must(t, publisher.Publish(ctx, "stable", identifiedMessages(count)...))
		}
		if batch := first(t, "stable", "app", client.BatchOptions{Size: 20, Linger: hangs}); batch[19].ID != "20" {
			t.Errorf("message %s is the 20th", batch[19].ID)
		}
	})
	t.Run("a group", func(t *testing.T) { handOverAFailingPartition(ctx, t, c) })
}

func identifiedMessages(n int) (messages []client.Message) {
	for id := 1; id <= n; id++ {
		messages = append(messages, client.Message{ID: strconv.Itoa(id), PublishingID: uint64(id)})
	}
	return messages
}

// Member a fails on a message of the second partition. Member b takes that partition, and later returns it.
func handOverAFailingPartition(ctx context.Context, t *testing.T, c *client.Client) {
	harness.Must(t, c.DeclareSuperStream(ctx, "all", 2, nil))
	events := make(chan string, 100)
	join := func(member string) (leave func()) {
		running, stop := context.WithCancel(ctx)
		done := make(chan error, 1)
		go func() {
			done <- c.ConsumeBatch(running, "all", "app", client.BatchOptions{Retry: true, Size: 1, Rebalanced: func(partition string, assigned bool) {
				if partition == "all-1" {
					events <- fmt.Sprint(member, " ", assigned)
				}
			}}, func(_ context.Context, batch []client.Message) error {
				if member == "a" && batch[0].ID == "hard" {
					return errors.New("too hard")
				}
				events <- member + " " + batch[0].ID
				return nil
			})
		}()
		return sync.OnceFunc(func() { stop(); harness.Must(t, <-done) })
	}
	want := func(all ...string) {
		t.Helper()
		for _, want := range all {
			select {
			case got := <-events:
				if got != want {
					t.Fatalf("got %q, want %q", got, want)
				}
			case <-ctx.Done():
				t.Fatalf("no %q", want)
			}
		}
	}
	harness.Must(t, c.Publish(ctx, "all-1", client.Message{ID: "first"}, client.Message{ID: "hard"}))
	defer join("a")()
	want("a true", "a first")
	harness.Must(t, c.Publish(ctx, "all-0", client.Message{ID: "beside"}))
	want("a beside")
	leave := join("b")
	defer leave()
	want("a false", "b true", "b hard")
	leave()
	harness.Must(t, c.Publish(ctx, "all-1", client.Message{ID: "last"}))
	want("b false", "a true", "a last")
}
