//go:build cases

package streams

import (
	"encoding/json"
	"slices"
	"strings"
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
	raw := dialOtherClient(t, r.Node)
	harness.Must(t, raw.Send(&wire.StoreOffset{Reference: "app", Stream: "orders", Offset: 0}))
	wantLag(t, r.Node, shownLag{Lag: 2})
	harness.Must(t, raw.Send(&wire.Subscribe{Stream: "orders", Offset: rig.FromFirst, Credit: 10, Properties: wire.PropertiesOf("filter.0", "eu")}))
	wantLag(t, r.Node, shownLag{})

	// The filter was a mistake. What it has skipped is lag again once the corrected one delivers it.
	corrected := &wire.Subscribe{Stream: "orders", Offset: wire.FromOffset(1), Credit: 10, Properties: wire.PropertiesOf("filter.0", "us")}
	harness.Must(t, raw.Send(&wire.Unsubscribe{}, corrected))
	wantLag(t, r.Node, shownLag{Lag: 2})
}

// The last delivered chunk has three messages, and the consumer stores the first one's offset.
func TestLag_offsetInsideAFilteredChunk(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		values []string
		ours   bool // the client hands over whole chunks
		lag    int
	}{
		{values: []string{"eu", "eu", "eu"}, lag: 3},
		{values: []string{"eu", "us", "eu"}, ours: true, lag: 3},
		{values: []string{"eu", "us", "us"}}, // the library drops the others
	} {
		t.Run(strings.Join(row.values, "-"), func(t *testing.T) {
			t.Parallel()
			r := createOrdersOn(t, harness.Start(t))
			publisher, err := r.Conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "orders"})
			harness.Must(t, err)
			for id, filter := range append(row.values, "us") {
				harness.Must(t, publisher.SendFiltered(uint64(id), filter, []byte(filter)))
				if id >= 2 {
					harness.Must(t, publisher.Drain(t.Context()))
				}
			}
			if row.ours {
				_, err = r.Conn.Subscribe(t.Context(), client.ConsumerConfig{
					Stream: "orders", Offset: rig.FromFirst, Deliver: func(*client.Delivery) {}, Properties: map[string]string{"name": "app", "filter.0": "eu"},
				})
			} else {
				err = dialOtherClient(t, r.Node).Send(&wire.Subscribe{Stream: "orders", Offset: rig.FromFirst, Credit: 10, Properties: wire.PropertiesOf("name", "app", "filter.0", "eu")})
			}
			harness.Must(t, err)
			harness.Must(t, r.Conn.StoreOffset("app", "orders", 2))
			wantLag(t, r.Node, shownLag{})
			harness.Must(t, r.Conn.StoreOffset("app", "orders", 0))
			// A second name shows when the leader has heard from the subscriptions again.
			harness.Must(t, dialOtherClient(t, r.Node).Send(&wire.Subscribe{Stream: "orders", Offset: rig.FromFirst, Properties: wire.PropertiesOf("name", "probe")}))
			var list []shownLag
			rig.Eventually(t, "both names are listed", func() bool {
				return json.Unmarshal([]byte(r.Node.Run(t, "consumer", "lag", "-o", "json").Out), &list) == nil && len(list) == 2
			})
			if !slices.Contains(list, shownLag{Lag: row.lag}) {
				t.Errorf("%+v: got %+v", row, list)
			}
		})
	}
}

// dialOtherClient connects without Millrace's extensions.
func dialOtherClient(t *testing.T, n *harness.Node) *client.Raw {
	raw, err := client.DialRaw(t.Context(), n.Stream)
	harness.Must(t, err)
	t.Cleanup(func() { raw.Close() })
	_, err = raw.Handshake(client.Config{})
	harness.Must(t, err)
	return raw
}
