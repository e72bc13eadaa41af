//go:build cases

package operations

import (
	"syscall"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Neither a stalled log reader nor a closed terminal stops a server.
func TestBlockedLog_stopsNothing(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	for _, n := range c.Nodes {
		_, err := n.BlockLog()
		harness.Must(t, err)
	}
	c.Nodes[0].Run(t, "stream", "create", "orders").Want(0)
	harness.Must(t, c.AwaitFollowed("orders"))
	leader := c.Leader("orders")
	other := c.Others(leader)[0]
	harness.Must(t, syscall.Kill(other.PID(), syscall.SIGHUP))
	leader.Kill()
	rig.Retry(t, rig.UsableWithin, func() error { return other.Call("GET", "/api/v1/streams/%2F/orders/tracking", nil, nil) })
	other.Publish(t, "orders", []byte("m"))
	if code := other.Stop(); code != 0 {
		t.Errorf("SIGTERM ends the node with %d", code)
	}
}
