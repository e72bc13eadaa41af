//go:build cases

package security

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

func TestStatus_reportsPausedJavaClients(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	site := rig.Site{T: t, Node: c.Nodes[0]}
	site.Run("stream create orders")
	harness.Must(t, c.AwaitFollowed("orders"))
	java, err := client.Dial(t.Context(), client.Config{Addr: c.Nodes[1].Stream, Properties: map[string]string{"platform": "Java"}})
	harness.Must(t, err)
	defer java.Close()
	var delivered atomic.Bool
	_, err = java.Subscribe(t.Context(), client.ConsumerConfig{
		Stream: "orders", Offset: wire.FromOffset(0), Properties: map[string]string{"name": "billing"}, Deliver: func(*client.Delivery) { delivered.Store(true) },
	})
	harness.Must(t, err)
	_, err = java.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "orders", Reference: "checkout"})
	harness.Must(t, err)
	wantNoted := func(list, text string) {
		t.Helper()
		if got := site.Node.Run(t, list, "list").Err; !strings.Contains(got, text) {
			t.Errorf("%s list notes %q, want %q", list, got, text)
		}
	}

	site.Run("permission set guest --write .*")
	remedy := rig.AwaitProblem(t, site.Node, "permission_missing")
	site.Node.Publish(t, "orders", []byte("meanwhile"))
	wantNoted("consumer", `"guest" may not read "orders"`)
	if delivered.Load() {
		t.Error("the consumer has got a message without the permission")
	}
	remedy.Run("permission set guest --write .* --read .*", "")
	remedy.Ends()
	rig.Eventually(t, "the consumer gets the message", delivered.Load)

	site.Run("permission set guest --read .*")
	remedy = rig.AwaitProblem(t, site.Node, "permission_missing")
	wantNoted("publisher", `"guest" may not write to "orders"`)
	publishers := rig.GetJSON[struct{ Items []struct{ Connection string } }](t, site.Node, "/api/v1/publishers")
	remedy.Names("stop the application")
	site.Run("connection close " + strings.Fields(publishers.Items[0].Connection)[0]) // this client does not reconnect, so that stops it
	remedy.Ends()
}
