//go:build cases

package management

import (
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// Small mistakes are reported in the user's own words.
func TestSlips(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	t.Run("a line break in a name", func(t *testing.T) {
		n.Run(t, "stream", "create", "a\nb").Want(2, "line break")
		n.Run(t, "stream", "describe", "ab").Want(3)
	})
	t.Run("an argument of AMQP on the stream port", func(t *testing.T) {
		harness.Must(t, rig.Dial(t, n).Create(t.Context(), "aged", map[string]string{"x-max-age": "1D"}))
		n.Run(t, "stream", "describe", "aged").Want(0, "without effect: x-max-age=1D", `without "x-"`)
	})
	t.Run("a priority with a decimal point", func(t *testing.T) {
		manager{t, n, "guest"}.want(400, "PUT policies/%2F/p", `{"pattern": "a", "priority": 1.0, "definition": {"max-age": "1D"}}`,
			"priority is the number 1.0, but must be a whole number")
	})
}

// The commands about clients take a super stream for all its partitions.
func TestClients_ofASuperStream(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	n.Run(t, "super", "create", "sales", "--partitions", "2").Want(0)
	conn, first := rig.Dial(t, n), wire.FromOffset(0)
	for _, partition := range []string{"sales-0", "sales-1"} {
		_, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: partition})
		harness.Must(t, err)
		_, err = conn.Subscribe(t.Context(), client.ConsumerConfig{
			Stream: partition, Offset: first, Deliver: func(*client.Delivery) {}, Update: func(bool) wire.OffsetSpec { return first },
			Properties: map[string]string{"name": "billing", "single-active-consumer": "true", "super-stream": "sales"},
		})
		harness.Must(t, err)
	}
	n.Run(t, "publisher", "list", "--stream", "sales").Want(0, "sales-0", "sales-1")
	n.Run(t, "consumer", "list", "--stream", "sales").Want(0, "sales-0", "sales-1")
	n.Run(t, "consumer", "groups", "--stream", "sales").Want(0, "sales-0", "sales-1")
	n.Run(t, "consumer", "activate", "sales", "billing").Want(0, "sales-0", "sales-1")
}
