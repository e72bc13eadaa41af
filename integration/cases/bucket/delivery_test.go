//go:build cases

package bucket

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A new node coalesces and filters the messages that only the bucket has. Its commands print exact timestamps.
func TestHistory_coalescesAndFilters(t *testing.T) {
	t.Parallel()
	const singles, all = 600, 2000
	s := startSaver(t, folderStore(t), smallDisk...)
	s.create("orders")
	rig.PublishSingly(t, s.Conn, "orders", singles)
	s.Node.Publish(t, "orders", harness.Messages(all, rig.ShardedMessage)[singles:]...)
	s.Next["orders"] = all
	s.fillSmall("orders", 2)
	if history := s.awaitHistory(s.Node, "orders").History; history.Messages < all {
		t.Fatalf("the history is only %+v", history)
	}

	t.Run("coalescing", func(t *testing.T) {
		if frames := s.countFrames(t, singles); frames >= singles {
			t.Errorf("%d messages came in %d frames", singles, frames)
		}
		printed := json.NewDecoder(strings.NewReader(s.Node.Run(t, "consume", "orders", "-o", "json").Want(0)))
		for _, want := range rig.Messages(t, s.Conn, "orders", 0, singles) {
			var got struct {
				Timestamp int64 `json:"timestamp_ms"`
			}
			if err := printed.Decode(&got); err != nil || got.Timestamp != want.Timestamp {
				t.Fatalf("V19: consume prints the timestamp %d for %+v: %v", got.Timestamp, want, err)
			}
		}
	})
	t.Run("an expression", func(t *testing.T) {
		var want strings.Builder
		for number := range all {
			if rig.InShards(number) {
				fmt.Fprintln(&want, number)
			}
		}
		consume := func(count string) string {
			return s.Node.Run(t, "consume", "orders", "--name", "app", "--where", rig.ShardExpression, "--count", count).Want(0)
		}
		if got := consume("50") + consume("0"); got != want.String() { // the first one ends inside a run
			t.Errorf("V10: got the messages %s", strings.Fields(got))
		}
		if next, _, err := s.Conn.QueryPosition(s.Context(), "app", "orders"); int(next) != s.Next["orders"] {
			t.Errorf("%sthe stored position is %d, not the stream's end: %v", rig.IfAnswered("V13", err), next, err)
		}
		s.Node.Run(t, "consume", "orders", "--where", "shard =").Want(2, "--where")
	})
}

// countFrames checks the first ShardedMessages of the stream, and returns in how many frames they came.
func (s *saver) countFrames(t *testing.T, messages int) (frames int) {
	next, done := 0, make(chan struct{})
	_, err := s.Conn.Subscribe(s.Context(), client.ConsumerConfig{Stream: "orders", Offset: rig.FromFirst, Credit: 1, Deliver: func(d *client.Delivery) {
		if next >= messages {
			return
		}
		frames++
		for r, err := range d.Records() {
			if int(r.Offset) != next || !bytes.Equal(r.Message, rig.ShardedMessage(next)) {
				t.Errorf("I9: got %q at offset %d, want message %d: %v", r.Message, r.Offset, next, err)
			}
			next++
			if next == messages {
				close(done)
				return
			}
		}
	}})
	harness.Must(t, err)
	select {
	case <-done:
	case <-s.Context().Done():
		t.Fatal("V10: the replay does not end")
	}
	return frames
}
