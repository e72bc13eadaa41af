package admin

import (
	"fmt"
	"maps"
	"testing"

	"github.com/millrace/millrace/replication/protocol"
)

// The partitions have different leaders, and the consumer has stored an offset in only one.
func TestMetrics_lagInAPartitionWithoutStoredOffset(t *testing.T) {
	t.Parallel()
	n1, n2, _ := newCluster(t)
	conn, _ := n1.connect("plain", "/", "")
	n1.must(conn.CreateSuperStream(t.Context(), "sales", []string{"eu", "us"}, []string{"eu", "us"}, map[string]string{"initial-cluster-size": "3"}))
	for name, h := range map[string]*fixture{"eu": n1, "us": n2} {
		h.must(h.Cluster.Current(t.Context()))
		stream, _ := h.Cluster.View().Stream("/", name)
		h.until("the partition has its leader", func() bool {
			_ = h.Cluster.MoveLeader(t.Context(), stream.Incarnation, protocol.NodeID(h.Config.NodeName)) // fails until the replica has caught up
			f, err := h.Replicas.Stats(stream.Incarnation)
			return err == nil && f.Leads
		})
	}
	other, _ := n2.connect("plain", "/", "")
	n2.publish(other, "us", "writer", 10, 10)
	n1.must(conn.StoreOffset("app\xff", "eu", 0))
	n2.until("the other leader reports the lag", func() bool {
		_, aged := lags(n2, "seconds")["app\xff"]
		return aged && maps.Equal(lags(n2, "messages"), map[string]float64{"app\xff": 10})
	})
	n2.must(other.StoreOffset("app\xff", "us", 6))
	n2.until("a stored offset takes over", func() bool { return lags(n2, "messages")["app\xff"] == 3 })
}

func TestBoundedConsumers(t *testing.T) {
	var names []string
	for i := range 6000 {
		names = append(names, fmt.Sprint(i))
	}
	for partitions, want := range map[int]int{1: 6000, 2: 5000, 1000: 100} {
		if got := len(boundedConsumers(names, partitions)); got != want {
			t.Errorf("%d partitions expect %d consumers, want %d", partitions, got, want)
		}
	}
}
