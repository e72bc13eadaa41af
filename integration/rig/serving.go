package rig

import (
	"context"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/wire"
)

// WantEachServes creates a stream on each node, and has a publisher and a consumer use it through that node alone.
// The streams' names begin with prefix.
func WantEachServes(t *testing.T, nodes []*harness.Node, prefix string) {
	t.Helper()
	const count = 10
	ctx, cancel := context.WithTimeout(t.Context(), UsableWithin)
	defer cancel()
	for _, n := range nodes {
		stream := prefix + "-" + n.Name
		conn, err := client.Dial(ctx, client.Config{Addr: n.Stream})
		if err != nil {
			t.Fatalf("%s: %s refuses a client: %v", prefix, n.Name, err)
		}
		defer conn.Abort()
		harness.Must(t, conn.Create(ctx, stream, nil))
		harness.Must(t, harness.Publish(ctx, conn, client.PublisherConfig{Stream: stream}, harness.Messages(count, NumberedMessage)...))
		if first, err := ReadNumbered(ctx, conn, stream, wire.FromOffset(0), count); err != nil || first != 0 {
			t.Fatalf("%s%s: a consumer on %s begins at %d: %v", IfAnswered("V1", err), prefix, n.Name, first, err)
		}
	}
}
