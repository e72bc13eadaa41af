//go:build cases

package streams

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

func TestConsume_leavesTheOffsetOfARunningGroupAlone(t *testing.T) {
	t.Parallel()
	site := rig.Site{T: t, Node: harness.Start(t)}
	site.Run("stream create orders")
	site.StartCommand(t, strings.NewReader("a\nb\nc\n"), "publish", "orders").Finish().Want(0)
	_, err := site.Connect().Subscribe(t.Context(), client.ConsumerConfig{
		Stream: "orders", Offset: wire.FromOffset(0), Deliver: func(*client.Delivery) {},
		Properties: map[string]string{"name": "billing", "single-active-consumer": "true"},
	})
	harness.Must(t, err)

	site.Expect(terminal.Conflict, "billing", "consume orders --name billing --offset next")
	site.Expect(terminal.NotFound, "", "tracking get orders billing")

	site.Run("tracking set orders billing 0 --force")
	site.Expect(terminal.Conflict, "billing", "consume orders --name billing")
	rig.WantData(t, site.Node, "V13", "tracking get orders billing -o json", `"value": 0`)
	rig.WantData(t, site.Node, "V10", "consume orders --name audit", "a\nb\nc\n")
}

func TestStatus_reportsAGroupWithDifferentFilters(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3)
	rig.Site{T: t, Node: cluster.Nodes[0]}.Run("stream create orders")
	for group, members := range map[string][][]string{
		"alike":   {{"eu", "us"}, {"us", "eu"}},
		"regions": {{"eu"}, {"us"}},
		"widened": {{"x-sql:total > 1"}, nil},
	} {
		for i, values := range members {
			properties := map[string]string{"name": group, "single-active-consumer": "true"}
			for j, value := range values {
				properties[fmt.Sprint("filter.", j)] = value
			}
			conn := rig.Site{T: t, Node: cluster.Nodes[i]}.Connect()
			rig.Eventually(t, "the member joins", func() bool {
				_, err := conn.Subscribe(t.Context(), client.ConsumerConfig{Stream: "orders", Offset: wire.FromOffset(0), Deliver: func(*client.Delivery) {}, Properties: properties})
				return err == nil
			})
		}
	}
	var problems string
	rig.Eventually(t, "both groups are reported", func() bool {
		problems = fmt.Sprint(rig.GetJSON[admin.Cluster](t, cluster.Nodes[2], "/api/v1/cluster").Applications)
		return strings.Contains(problems, "regions") && strings.Contains(problems, "widened")
	})
	if strings.Contains(problems, "alike") {
		t.Errorf("the order of filter values counts: %s", problems)
	}
	rig.AwaitProblem(t, cluster.Nodes[2], "filters_differ").Run("consumer list", "total > 1")
}

func TestTrackingSet_noticesASubscriptionWithoutAName(t *testing.T) {
	t.Parallel()
	site := rig.Site{T: t, Node: harness.Start(t)}
	site.Run("stream create orders")
	site.StartCommand(t, strings.NewReader("a\nb\n"), "publish", "orders").Finish().Want(0)
	conn, err := client.Dial(t.Context(), client.Config{Addr: site.Stream, Properties: map[string]string{wire.PropertyExtensions: "false"}})
	harness.Must(t, err)
	defer conn.Close()
	_, err = conn.Subscribe(t.Context(), client.ConsumerConfig{Stream: "orders", Offset: wire.FromOffset(0), Deliver: func(*client.Delivery) {}})
	harness.Must(t, err)
	site.Expect(0, "without a name", "tracking set orders billing 0")

	_, err = conn.QueryOffset(t.Context(), "billing", "orders")
	if err != nil {
		t.Fatalf("%sthe stored offset: %v", rig.IfAnswered("V13", err), err)
	}
	site.Expect(terminal.Conflict, "--accept connected", "tracking set orders billing 1")

	// A script that knows no findings is refused too, because the consumer would undo its change.
	const path = "/api/v1/streams/%2F/orders/tracking/billing"
	if a := site.Request("PUT", path, `{"offset": 1}`); a.Status != 412 || !strings.Contains(a.Body, `"connected"`) {
		t.Errorf("without accept, the answer is %d %s", a.Status, a.Body)
	}
	site.Expect(0, "value,0", "tracking get orders billing -o csv")
	harness.Must(t, site.Call("PUT", path+"?accept=connected", `{"offset": 1}`, nil))
	site.Expect(0, "value,1", "tracking get orders billing -o csv")
}

func TestStatus_reportsMistakenFilters(t *testing.T) {
	t.Parallel()
	site := rig.Site{T: t, Node: harness.Start(t)}
	site.Run("stream create orders")
	site.StartCommand(t, strings.NewReader("a\n"), "publish", "orders", "--properties", "region=eu", "--properties", "total=200", "--properties", "size=large").Finish().Want(0)
	for _, c := range [][2]string{
		{"sound", "region = 'us' OR error > 1"}, {"sound too", "old_region IS NOT NULL AND old_region <> region"}, {"matching", "total > 100"},
		{"unquoted", "region = eu"}, {"mistyped", "region = 'eu' OR size > 100"},
		{"listed", "region IN ('eu', us-west)"}, {"computed", "size * 2 > 100"},
	} {
		_, err := site.Connect().Subscribe(t.Context(), client.ConsumerConfig{
			Stream: "orders", Offset: wire.FromOffset(0), Deliver: func(*client.Delivery) {}, Properties: map[string]string{"name": c[0], "filter.0": "x-sql:" + c[1]},
		})
		harness.Must(t, err)
	}
	var problems string
	rig.Eventually(t, "all mistakes are reported", func() bool {
		problems = rig.AwaitProblem(t, site.Node, "filter_mistaken").Text
		return !slices.ContainsFunc([]string{"unquoted", "mistyped", "listed", "computed"}, func(name string) bool { return !strings.Contains(problems, name) })
	})
	if strings.Contains(problems, "sound") || strings.Contains(problems, "matching") {
		t.Errorf("a false alarm: %s", problems)
	}
	rig.AwaitProblem(t, site.Node, "filter_mistaken").Run("consumer list", "region = eu")
	site.Expect(0, "warning: ", "consumer list --group unquoted")
	site.Expect(1, "filters skip messages", "check lag --group unquoted")
	site.Expect(0, "", "check lag --group sound")
	site.Expect(0, "", "check cluster")
}
