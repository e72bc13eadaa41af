package console

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

var problemMetric = regexp.MustCompile(`millrace_problems{kind="(\w+)"} [1-9]`)

// agree waits until the open page, status, /readyz and the metrics report the same state.
// The page is never reloaded. kinds are in alphabetical order.
func agree(b *browser, n *harness.Node, verdict string, ready bool, kinds ...string) {
	b.t.Helper()
	rig.Retry(b.t, time.Minute, func() error {
		shown := b.do("health") // the verdict, and then each problem
		if len(shown) == 0 || shown[0] != verdict || len(shown)-1 != len(kinds) {
			return fmt.Errorf("the page shows %q, want %s with %q", shown, verdict, kinds)
		}
		metrics, err := n.Get("/metrics")
		harness.Must(b.t, err)
		var counted []string
		for _, match := range problemMetric.FindAllStringSubmatch(string(metrics), -1) {
			counted = append(counted, match[1])
		}
		if !slices.Equal(counted, kinds) || strings.Contains(string(metrics), "\nmillrace_ready 1") != ready {
			return fmt.Errorf("the page shows %q, but the metrics have %q or the wrong readiness", shown, counted)
		}
		if answer := n.Request("GET", "/readyz", nil); answer.Err != nil || (answer.Status == 200) != ready {
			return fmt.Errorf("the page shows %q, but %v", shown, answer)
		}
		status := harness.StartCommand(b.t, nil, "status", "--addr", n.HTTP)
		exit := status.Wait(time.Minute)
		says := status.Out() + status.Err()
		if exit != 8*min(len(kinds), 1) || slices.ContainsFunc(shown[1:], func(problem string) bool { return !strings.Contains(says, problem) }) {
			return fmt.Errorf("the page shows %q, but status exits with %d: %s", shown, exit, says)
		}
		return nil
	})
}

func TestHealth_agrees(t *testing.T) {
	t.Parallel()
	b, c := startBrowser(t), harness.NewCluster(t, 3)
	n := c.Nodes[0]
	ready, err := n.Launch()
	harness.Must(t, err)
	rig.Retry(t, time.Minute, func() error {
		_, err := n.Get("/healthz")
		return err
	})
	b.do("connect", n.HTTP)
	agree(b, n, "Not ready", false, "node_waiting")
	c.Restart(c.Others(n)...)
	harness.Must(t, ready())
	harness.Must(t, dial(t, n, "").Create(t.Context(), "orders", nil))
	b.do("signIn", "guest", "guest")
	agree(b, n, "Healthy", true)
	var status admin.Status
	harness.Must(t, n.Call("GET", "/api/v1/status", nil, &status))
	c.Nodes[2].Kill()
	agree(b, n, "Degraded", true, "node_down", "under_replicated")
	c.Nodes[1].Kill()
	agree(b, n, "Critical", false, "metadata_unled", "no_majority", "node_down", "under_replicated")
	n.Kill()
	b.do("see", "Unknown Node n1 does not answer. Try the console of n2 at ")

	// The alarm starts at a third of the free space, and "low" at three times the free space.
	low := harness.Start(t, "--disk-free-min", fmt.Sprint(status.Disk.FreeBytes/3), "--disk-free-min-percent", "0", "--disk-low-water-percent", "900",
		"--http-console", "read-only")
	b.do("connect", low.HTTP)
	b.do("signIn", "guest", "guest")
	agree(b, low, "Degraded", true, "disk_low")
	b.do("readOnly")
}

// TestHealth_namesTheOtherSite shows a standby, and its primary after a switch.
func TestHealth_namesTheOtherSite(t *testing.T) {
	t.Parallel()
	b, primary, standby := startBrowser(t), rig.Site{T: t, Node: harness.Start(t)}, rig.Site{T: t, Node: harness.Start(t)}
	primary.Run("user add mover --tags administrator")
	standby.Run("mirror create dr --all --from-http", strings.Replace(primary.HTTP, "//", "//mover@", 1))
	b.do("connect", standby.HTTP)
	b.do("signIn", "guest", "guest")
	b.do("otherSite", "Standby")
	standby.Run("mirror switch dr")
	b.do("connect", primary.HTTP)
	b.do("signIn", "guest", "guest")
	b.do("otherSite", "Moved")
}
