//go:build cases

package management

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// An autoscaler gets a consumer's whole lag or an error. Each partition has one replica, on another node.
func TestScaling_lag(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	asked := c.Nodes[0]
	asked.Run(t, "super", "create", "sales", "--partitions", "3", "--replicas", "1", "--leader-locator", "balanced").Want(0)
	var other *harness.Node
	for i := range 3 {
		partition := fmt.Sprint("sales-", i)
		leader := c.Leader(partition)
		leader.Publish(t, partition, harness.Messages(10, func(int) []byte { return []byte("x") })...)
		if leader != asked {
			other = leader
		}
	}
	const path = "/api/v1/stream/lag?vhost=/&stream=sales&reference=billing"
	lagIs := func(want int) {
		t.Helper()
		rig.Eventually(t, fmt.Sprint("the lag is ", want), func() bool {
			return strings.Contains(asked.Request("GET", path, nil).Body, fmt.Sprintf(`"lag_messages":%d}`, want))
		})
	}
	asked.Request("GET", path, nil, harness.Anonymous).Want(t, 401)
	lagIs(30)
	asked.Request("GET", "/api/v1/streams/%2F/sales-1/lag/billing", nil).Want(t, 200, `"lag_messages":10}`)
	asked.Request("GET", "/api/v1/streams/%2F/none/lag/billing", nil).Want(t, 404)
	m := manager{t, asked, "guest"}
	m.want(201, "PUT users/keda", `{"password": "secret", "tags": "management"}`)
	asked.Request("GET", path, nil, harness.As("keda", "secret")).Want(t, 404, "vhost_missing")
	m.want(204, "PUT permissions/%2F/keda", `{"configure": "", "write": "", "read": ""}`)
	asked.Request("GET", path, nil, harness.As("keda", "secret")).Want(t, 200)

	asked.Run(t, "consume", "sales-0", "--raw", "--name", "billing").Want(0)
	lagIs(20)
	asked.Run(t, "consume", "sales", "--raw", "--name", "billing").Want(0)
	lagIs(0)

	other.Stop()
	asked.Request("GET", path, nil).Want(t, 503, "not_led")
	asked.Run(t, "check", "stream", "sales").Want(2, "critical: sales-")
	asked.Run(t, "stream", "trim", "sales", "--all", "--yes").Want(6)
	c.Restart(other)
	lagIs(0)
	asked.Request("GET", path+"-new", nil).Want(t, 200, `"lag_messages":30}`) // the refused trim has deleted nothing
}

// One node leads the stream, two deliver it, and all are counted once.
func TestScaling_rates(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	c.Nodes[0].Run(t, "stream", "create", "orders").Want(0)
	harness.Must(t, c.AwaitFollowed("orders"))
	leader := c.Leader("orders")
	m := manager{t, c.Others(leader)[0], "guest"}
	m.get("queues/%2F/orders", `"publish_details":{"rate":0}`, `"deliver_get_details":{"rate":0}`)
	for _, n := range c.Others(leader) {
		_, err := rig.Dial(t, n).Subscribe(t.Context(), client.ConsumerConfig{Stream: "orders", Offset: wire.FromOffset(0), Deliver: func(*client.Delivery) {}})
		harness.Must(t, err)
	}
	ratesAre := func(published, delivered float64) error {
		var queue struct {
			Stats struct {
				Publish struct{ Rate float64 } `json:"publish_details"`
				Deliver struct{ Rate float64 } `json:"deliver_get_details"`
			} `json:"message_stats"`
		}
		harness.Must(t, json.Unmarshal([]byte(m.get("queues/%2F/orders")), &queue))
		near := func(got, want float64) bool { return got >= 0.8*want && got <= 1.2*want }
		if !near(queue.Stats.Publish.Rate, published) || !near(queue.Stats.Deliver.Rate, delivered) {
			return fmt.Errorf("the rates are %+v, want %v and %v", queue.Stats, published, delivered)
		}
		return nil
	}
	publisher, err := rig.Dial(t, leader).DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "orders"})
	harness.Must(t, err)
	began, sent := time.Now(), uint64(0)
	rig.Retry(t, time.Minute, func() error {
		for ; sent < uint64(100*time.Since(began).Seconds()); sent++ {
			harness.Must(t, publisher.Send(sent+1, []byte("x")))
		}
		harness.Must(t, publisher.Drain(t.Context()))
		return ratesAre(100, 200)
	})
	rig.Retry(t, time.Minute, func() error { return ratesAre(0, 0) })
}
