//go:build cases

package streams

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// The client doesn't give a stream and a super stream one name. The port does, and status then reports it.
func TestDeclare_hidesNoSuperStream(t *testing.T) {
	t.Parallel()
	n, ctx := harness.Start(t), t.Context()
	c, err := client.Open(ctx, client.Config{Addr: n.Stream}, client.Options{})
	harness.Must(t, err)
	defer c.Close()
	harness.Must(t, c.DeclareSuperStream(ctx, "sales-0", 2, nil))
	harness.Must(t, c.DeclareStream(ctx, "orders", nil))
	for what, err := range map[string]error{
		"a stream":       c.DeclareStream(ctx, "sales-0", nil),
		"a partition":    c.DeclareSuperStream(ctx, "sales", 2, nil),
		"a super stream": c.DeclareSuperStream(ctx, "orders", 2, nil),
	} {
		if client.Code(err) != wire.CodePreconditionFailed {
			t.Errorf("%s under the other's name: %v", what, err)
		}
	}

	harness.Must(t, rig.Dial(t, n).Create(ctx, "sales-0", nil))
	harness.Must(t, c.DeclareStream(ctx, "sales-0", nil))
	harness.Must(t, c.DeclareSuperStream(ctx, "sales-0", 2, nil))
	remedy := rig.AwaitProblem(t, n, "super_stream_hidden")
	remedy.Run("stream delete sales-0 --yes", "")
	remedy.Ends()
}

// AMQP applications often name a queue after its exchange, and every direct exchange looks like a super stream.
func TestDeclare_underADirectExchangesName(t *testing.T) {
	t.Parallel()
	n, ctx := harness.Start(t), t.Context()
	c, err := client.Open(ctx, client.Config{Addr: n.Stream}, client.Options{})
	harness.Must(t, err)
	defer c.Close()
	harness.Must(t, c.DeclareStream(ctx, "audit", nil))
	for _, name := range []string{"orders", "payments"} {
		harness.Must(t, n.Request("PUT", n.Management+"/api/exchanges/%2F/"+name, map[string]any{"type": "direct", "durable": true}).Failure())
		harness.Must(t, n.Request("POST", n.Management+"/api/bindings/%2F/e/"+name+"/q/audit", map[string]any{"routing_key": "all"}).Failure())
	}
	harness.Must(t, c.DeclareStream(ctx, "orders", nil))
	for _, line := range []string{"stream create payments", "stream delete orders --yes", "stream undelete orders"} {
		rig.WantCommand(t, n, line, 0, "")
	}
	if advice := rig.GetJSON[admin.Cluster](t, n, "/api/v1/cluster").Advice; slices.ContainsFunc(advice, func(p admin.Problem) bool { return p.Kind == "super_stream_hidden" }) {
		t.Errorf("status advises %+v", advice)
	}
}
