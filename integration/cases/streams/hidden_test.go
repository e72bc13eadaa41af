//go:build cases

package streams

import (
	"testing"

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
