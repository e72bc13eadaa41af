//go:build cases

package kafka

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// One container serves its host and other containers, unless kafka.advertised names a host.
func TestContainer_advertisesByPeer(t *testing.T) {
	t.Parallel()
	for _, row := range []struct{ advertised, toHost, toNeighbour string }{
		{toHost: "localhost:9092", toNeighbour: "192.0.2.2:9092"},
		{advertised: ":19092", toHost: "localhost:19092", toNeighbour: "192.0.2.2:9092"},
		{advertised: "localhost:19092", toHost: "localhost:19092", toNeighbour: "localhost:19092"},
		{advertised: "millrace:9092", toHost: "millrace:9092", toNeighbour: "millrace:9092"},
	} {
		t.Run(row.advertised, func(t *testing.T) {
			variables := []string{"MILLRACE_KAFKA__ADDR=:9092"}
			if row.advertised != "" {
				variables = append(variables, "MILLRACE_KAFKA__ADVERTISED="+row.advertised)
			}
			container := harness.StartContainer(t, "development", "Server startup complete", variables...)
			for side, want := range map[harness.Side]string{container.Host: row.toHost, container.Neighbour: row.toNeighbour} {
				var socket net.Conn
				rig.Retry(t, hangs, func() (err error) {
					socket, err = side.Dial(strings.Replace(side.Address, "localhost", "127.0.0.1", 1) + ":9092")
					return err
				})
				defer socket.Close()
				c := over(t, socket)
				q := metadata()
				q.Version = 9
				b := c.ask(q).(*kmsg.MetadataResponse).Brokers[0]
				same(t, "the broker", fmt.Sprint(b.Host, ":", b.Port), want)
				coordinator := c.want(0, &kmsg.FindCoordinatorRequest{CoordinatorKey: "app"}).(*kmsg.FindCoordinatorResponse)
				same(t, "the coordinator", fmt.Sprint(coordinator.Host, ":", coordinator.Port), want)
				same(t, "its id", coordinator.NodeID, b.NodeID)
			}
		})
	}
}
