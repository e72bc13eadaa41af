//go:build cases

package cluster

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// storeOnceEach stores under ever new references through a node, so that no later store hides a
// lost one. It returns the references whose frames the node has read when ctx or the connection ends.
func storeOnceEach(ctx context.Context, conn *client.Conn, node string) (stored []string) {
	pace := time.NewTicker(8 * time.Millisecond)
	defer pace.Stop()
	for i := 0; i < 3000 && ctx.Err() == nil; i++ { // a stream keeps 10,000
		reference := fmt.Sprint(node, "-", i)
		if conn.StoreOffset(reference, "orders", 7) != nil {
			break
		}
		if _, err := conn.Partitions(ctx, "none"); client.Code(err) != wire.CodeStreamDoesNotExist {
			break
		}
		stored = append(stored, reference)
		<-pace.C
	}
	return stored
}

// TestCluster_plannedMovesKeepOffsets stores through all nodes while the leader is transferred,
// drained and stopped.
func TestCluster_plannedMovesKeepOffsets(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	rig.WantCommand(t, c.Nodes[0], "stream create orders", 0, "")
	if err := c.AwaitFollowed("orders"); err != nil {
		t.Fatal(err)
	}
	dial := func(n *harness.Node) *client.Conn {
		conn, err := client.Dial(t.Context(), client.Config{Addr: n.Stream})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(conn.Abort)
		return conn
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var storers sync.WaitGroup
	stored := make([][]string, len(c.Nodes))
	for i, n := range c.Nodes {
		conn := dial(n)
		storers.Go(func() { stored[i] = storeOnceEach(ctx, conn, n.Name) })
	}

	for range 4 {
		leader := c.Leader("orders")
		rig.WantCommand(t, leader, "replica transfer orders "+c.Others(leader)[0].Name, 0, "")
	}
	drained := c.Leader("orders")
	rig.WantCommand(t, drained, "node drain "+drained.Name, 0, "")
	stopped := c.Leader("orders")
	if err := c.AwaitFollowed("orders"); err != nil {
		t.Fatal(err)
	}
	stopped.Stop()
	left := c.Others(stopped)
	rig.Eventually(t, "another node leads", func() bool {
		_, err := dial(left[0]).QueryOffset(t.Context(), "never stored", "orders")
		return client.Code(err) == wire.CodeNoOffset
	})
	stop()
	storers.Wait()

	var total int
	var lost []string
	for i, n := range c.Nodes {
		if n == stopped {
			n = left[0]
		}
		conn := dial(n) // a query waits for what its own node holds
		for _, reference := range stored[i] {
			total++
			if offset, err := conn.QueryOffset(t.Context(), reference, "orders"); err != nil || offset != 7 {
				lost = append(lost, reference)
			}
		}
	}
	t.Logf("%d offsets were stored", total)
	if len(lost) > 0 || total == 0 {
		t.Errorf("I16: %d of %d stored offsets are lost: %v", len(lost), total, lost)
	}
}
