package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/wire"
)

// request calls the node's HTTP API.
func (f *front) request(method, path, body string) (status int, answer []byte) {
	f.t.Helper()
	q, err := http.NewRequestWithContext(f.ctx, method, f.node.HTTPURL+"/api/v1"+path, strings.NewReader(body))
	f.must(err)
	q.SetBasicAuth("guest", "guest")
	q.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(q)
	f.must(err)
	defer response.Body.Close()
	answer, err = io.ReadAll(response.Body)
	f.must(err)
	return response.StatusCode, answer
}

func (f *front) eventually(what string, holds func() bool) {
	f.t.Helper()
	for tick := time.Tick(10 * time.Millisecond); !holds(); <-tick {
		if f.ctx.Err() != nil {
			f.t.Fatalf("timeout: %s", what)
		}
	}
}

// expireAll deletes the messages of "s".
func (f *front) expireAll() {
	f.t.Helper()
	if status, answer := f.request("POST", "/streams/%2F/s/trim", `{"all": true}`); status != http.StatusOK {
		f.t.Fatalf("trim: %s", answer)
	}
	conn := f.dial()
	f.eventually("the stream is empty", func() bool {
		stats, err := conn.Stats(f.ctx, "s")
		return err == nil && stats[wire.StatFirstChunkID] < 0
	})
}

func TestConsumeBatch_hasLagIfItsFirstBatchFails(t *testing.T) {
	f := newFront(t, client.Options{})
	for round := range 2 { // the stream begins at offset 0, and then at 51
		f.must(f.Publish(f.ctx, "s", numbered(0, 51)...))
		for i, options := range []client.BatchOptions{{}, {Start: wire.FromOffset(0)}, {Start: client.Since(time.Time{})}, resumeAt(client.Checkpoint{})} {
			name := fmt.Sprint("app-", round, "-", i)
			check := func() {
				var row struct {
					Lag     int `json:"lag_messages"`
					Expired int `json:"expired_messages"`
				}
				_, answer := f.request("GET", "/streams/%2F/s/tracking/"+name, "")
				if err := json.Unmarshal(answer, &row); err != nil || row.Lag != 51 || row.Expired != 0 {
					t.Errorf("%s: %s", name, answer)
				}
			}
			if err := f.ConsumeBatch(f.ctx, "s", name, options, func(context.Context, []client.Message) error {
				check()
				return errBroken
			}); !errors.Is(err, errBroken) {
				t.Fatal(err)
			}
			check()
		}
		f.expireAll()
	}
}

func TestConsumeBatch_storesPastSkippedMessagesAfterAMatch(t *testing.T) {
	f := newFront(t, client.Options{})
	conn := f.dial()
	var leaves []func()
	for _, c := range []struct {
		stream  string
		options client.BatchOptions
	}{
		{"mistyped", client.BatchOptions{Filter: "region = 'EU'"}},
		{"lingering", client.BatchOptions{Filter: "region = 'eu'", Size: 2, Linger: time.Hour}},
		{"s", client.BatchOptions{Filter: "region = 'eu'"}},
	} {
		f.must(f.DeclareStream(f.ctx, c.stream, nil))
		for _, region := range []string{"eu", "eu", "eu", "us", "us"} {
			f.must(f.Publish(f.ctx, c.stream, client.Message{Properties: map[string]any{"region": region}}))
		}
		leaves = append(leaves, f.join(c.stream, c.options, sendIDs(make(chan string, 5))))
	}
	position := func(stream string) uint64 {
		next, _, err := conn.QueryPosition(f.ctx, "app", stream)
		f.must(err)
		return next
	}
	f.eventually("the offset passes the skipped messages", func() bool { return position("s") == 5 })
	for _, leave := range leaves {
		leave()
	}
	if mistyped, lingering := position("mistyped"), position("lingering"); mistyped != 0 || lingering != 2 {
		t.Errorf("the positions are %d without a match, and %d with an open batch", mistyped, lingering)
	}
}

// logLines receives a client's log.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func TestConsume_logsExpiredMessages(t *testing.T) {
	lines := make(logLines, 100)
	f := newFront(t, client.Options{Log: slog.New(slog.NewTextHandler(lines, nil))})
	expectLine := func(want string) {
		t.Helper()
		var found []string
		for len(lines) > 0 {
			if line := <-lines; strings.Contains(line, "first_offset") {
				found = append(found, line)
			}
		}
		if len(found) != 1 || !strings.Contains(found[0], want) {
			t.Errorf("got %q, want one line with %s", found, want)
		}
	}
	f.must(f.Publish(f.ctx, "s", numbered(0, 10)...))
	f.take("s", "app", 3)
	f.expireAll()
	for i := range 30 { // more chunks than credits
		f.must(f.Publish(f.ctx, "s", client.Message{ID: fmt.Sprint(10 + i), Body: make([]byte, 100_000)}))
	}
	f.expect(f.take("s", "app", 1), 10, 1)
	expectLine("first_offset=3 last_offset=9")

	// Retention overtakes a running consumer.
	var last uint64
	if err := f.Consume(f.ctx, "s", "", func(_ context.Context, m client.Message) error {
		switch m.Offset {
		case 10:
			f.expireAll()
			f.node.Restart(t) // or else it finishes the segment that it is reading
			f.must(f.Publish(f.ctx, "s", client.Message{}))
		case 40:
			return errBroken
		}
		last = m.Offset
		return nil
	}); !errors.Is(err, errBroken) {
		t.Fatal(err)
	}
	expectLine(fmt.Sprintf("first_offset=%d last_offset=39", last+1))
}

// A restarted consumer has had no match yet, so it stores nothing. Retention deletes what it has skipped, and the node restarts.
func TestConsumeBatch_skippedMessagesDoNotExpire(t *testing.T) {
	lines := make(logLines, 100)
	f := newFront(t, client.Options{Log: slog.New(slog.NewTextHandler(lines, nil))})
	match := client.Message{Properties: map[string]any{"region": "eu"}}
	f.must(f.Publish(f.ctx, "s", match))
	f.take("s", "app", 1)
	f.must(f.Publish(f.ctx, "s", numbered(1, 9)...))
	ids := make(chan string, 1)
	defer f.join("s", client.BatchOptions{Filter: "region = 'eu'"}, sendIDs(ids))()
	shows := func(field string) bool {
		_, answer := f.request("GET", "/streams/%2F/s/tracking/app", "")
		return strings.Contains(strings.ReplaceAll(string(answer), " ", ""), field)
	}
	f.eventually("the filter has skipped all", func() bool { return shows(`"lag_messages":0`) })
	if next := f.position("s", "app"); next != 1 {
		t.Fatalf("a corrected filter would begin at %d", next)
	}
	f.expireAll()
	f.node.Restart(t)
	http.DefaultClient.CloseIdleConnections()
	if shows(`"expired_messages`) {
		t.Error("the node counts skipped messages as expired")
	}
	f.must(f.Publish(f.ctx, "s", match))
	f.hear(ids, 1)
	for range len(lines) {
		if line := <-lines; strings.Contains(line, "first_offset") {
			t.Error(line)
		}
	}
}
