//go:build cases

package streams

import (
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// RabbitMQ's clients send no name with a subscription. The connection's only name stands in, so that skipped chunks are no lag.
func TestLag_filteredConsumerWithoutName(t *testing.T) {
	t.Parallel()
	r := createOrdersOn(t, harness.Start(t))
	publisher, err := r.Conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "orders"})
	harness.Must(t, err)
	for id, filter := range []string{"eu", "us", "us"} {
		harness.Must(t, publisher.SendFiltered(uint64(id), filter, []byte(filter)))
		harness.Must(t, publisher.Drain(t.Context()))
	}
	raw, err := client.DialRaw(t.Context(), r.Node.Stream)
	harness.Must(t, err)
	defer raw.Close()
	_, err = raw.Handshake(client.Config{})
	harness.Must(t, err)
	harness.Must(t, raw.Send(&wire.StoreOffset{Reference: "app", Stream: "orders", Offset: 0}))
	wantLag(t, r.Node, shownLag{Lag: 2})
	harness.Must(t, raw.Send(&wire.Subscribe{Stream: "orders", Offset: rig.FromFirst, Credit: 10, Properties: wire.PropertiesOf("filter.0", "eu")}))
	wantLag(t, r.Node, shownLag{})

	// The filter was a mistake. What it has skipped is lag again once the corrected one delivers it.
	corrected := &wire.Subscribe{Stream: "orders", Offset: wire.FromOffset(1), Credit: 10, Properties: wire.PropertiesOf("filter.0", "us")}
	harness.Must(t, raw.Send(&wire.Unsubscribe{}, corrected))
	wantLag(t, r.Node, shownLag{Lag: 2})
}
