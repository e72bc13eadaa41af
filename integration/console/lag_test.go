package console

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A consumer has read one partition of a super stream, and never stored an offset in the other. Each
// partition has another leader, and a third node is asked. Every view shows the whole partition as lag.
func TestLag_isTheSameEverywhere(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	asked := c.Nodes[2]
	asked.Run(t, "super", "create", "sales", "--partitions", "2").Want(0)
	for i, count := range []int{10, 1000} {
		partition := fmt.Sprint("sales-", i)
		asked.Run(t, "replica", "transfer", partition, c.Nodes[i].Name).Want(0)
		c.Nodes[i].Publish(t, partition, numbered(count)...)
	}
	asked.Run(t, "tracking", "set", "sales-0", "billing", "9").Want(0)

	type lag struct {
		Stream, Reference string
		Messages          uint64 `json:"lag_messages"`
	}
	views := map[string]func(lags map[string]uint64) error{
		"the command": func(lags map[string]uint64) error {
			var rows []lag
			err := json.Unmarshal([]byte(asked.Run(t, "consumer", "lag", "-o", "json").Out), &rows)
			for _, r := range rows {
				lags[r.Reference+" "+r.Stream] = r.Messages
			}
			return err
		},
		"the API": func(lags map[string]uint64) error {
			var super admin.SuperStream
			err := asked.Call("GET", "/api/v1/super-streams/%2F/sales", nil, &super)
			for _, p := range super.Partitions {
				if p.WorstLag != nil {
					lags["billing "+p.Stream.Name] = *p.WorstLag
				}
			}
			return err
		},
		"the metrics": func(lags map[string]uint64) error {
			for i, leader := range c.Nodes[:2] {
				value, err := leader.Metric("/metrics/streams", fmt.Sprintf(`millrace_consumer_lag_messages{vhost="/",stream="sales-%d",reference="billing"}`, i))
				if err != nil {
					return err
				}
				lags[fmt.Sprint("billing sales-", i)] = uint64(value)
			}
			return nil
		},
		"the console": func(lags map[string]uint64) error {
			var streams admin.Across[struct {
				Name    string
				Readers []lag
			}]
			err := asked.Call("GET", "/console/streams", nil, &streams)
			for _, s := range streams.Items {
				for _, r := range s.Readers {
					lags[r.Reference+" "+s.Name] = r.Messages
				}
			}
			return err
		},
	}
	want := map[string]uint64{"billing sales-0": 0, "billing sales-1": 1000}
	for name, view := range views {
		rig.Retry(t, 20*time.Second, func() error {
			lags := map[string]uint64{}
			if err := view(lags); err != nil || !maps.Equal(lags, want) {
				return errors.Join(err, fmt.Errorf("%s: got %v, want %v", name, lags, want))
			}
			return nil
		})
	}
	t.Run("in the browser", func(t *testing.T) {
		b := startBrowser(t)
		b.do("connect", asked.HTTP)
		b.do("signIn", "guest", "guest")
		b.do("seeUnstoredLag", "sales-1", "1,000")
	})
}
