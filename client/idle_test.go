package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

func TestClient_closesIdlePublishers(t *testing.T) {
	for reference, want := range map[string]int{"": 1, "ref": 3} {
		synctest.Test(t, func(t *testing.T) {
			node := newNode(t, "a")
			c := node.client()
			c.options.Reference = reference
			const rounds = 10
			for range rounds {
				for _, stream := range []string{"s", "all-0", "all-1"} {
					mustPublish(t, c, stream, 0)
				}
				time.Sleep(time.Minute) // the next round races with the closing
			}
			time.Sleep(5 * time.Minute)
			if open := len(node.commands(wire.KeyOpen)) - len(node.commands(wire.KeyClose)); open != want {
				t.Errorf("reference %q: %d connections, want %d", reference, open, want)
			}
			if got := len(node.stream("s").messages(t)); got != rounds {
				t.Errorf("reference %q: %d messages", reference, got)
			}
		})
	}
}
