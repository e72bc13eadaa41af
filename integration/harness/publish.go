package harness

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/client"
)

// Publish publishes messages to a stream of the virtual host / through the node. It fails the test
// unless all are confirmed.
func (n *Node) Publish(t testing.TB, stream string, messages ...[]byte) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), answerWithin)
	defer cancel()
	conn, err := client.Dial(ctx, client.Config{Addr: n.Stream, Name: "harness"})
	Must(t, err)
	defer conn.Close()
	Must(t, Publish(ctx, conn, client.PublisherConfig{Stream: stream}, messages...))
}

// Publish is Node.Publish for a test with its own connection or publisher settings. The publishing
// ids start at 1, or after the last id of the reference.
func Publish(ctx context.Context, conn *client.Conn, config client.PublisherConfig, messages ...[]byte) error {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	var confirmed atomic.Int64
	tell := config.Confirmed
	config.Confirmed = func(ids []uint64) {
		confirmed.Add(int64(len(ids)))
		if tell != nil {
			tell(ids)
		}
	}
	publisher, err := conn.DeclarePublisher(ctx, config)
	if err != nil {
		return err
	}
	for _, message := range messages {
		if _, err := publisher.Publish(message); err != nil {
			return err
		}
	}
	if err := publisher.Drain(ctx); err != nil {
		return err
	}
	if err := publisher.Close(ctx); err != nil {
		return err
	}
	if refused := len(messages) - int(confirmed.Load()); refused > 0 {
		return fmt.Errorf("publish to %s: %d of %d messages were refused", config.Stream, refused, len(messages))
	}
	return nil
}

// Messages returns count messages, which message makes from their indexes.
func Messages(count int, message func(i int) []byte) [][]byte {
	messages := make([][]byte, count)
	for i := range messages {
		messages[i] = message(i)
	}
	return messages
}
