//go:build cases

package operations

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// TestAddresses gives commands the addresses of a whole cluster whose first node has
// been killed: flags and variables, with spaces behind the commas.
func TestAddresses(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	c.Nodes[0].Kill()
	var pages []string
	for _, n := range c.Nodes {
		pages = append(pages, n.HTTP)
	}
	streams, nodes := strings.Join(c.Addrs(), ", "), strings.Join(pages, ", ")
	harness.Run(t, "stream", "create", "orders", "--addr", nodes)
	if out := harness.Run(t, "MILLRACE_ADDR="+nodes, "stream", "list", "-o", "name"); !strings.Contains(out, "orders") {
		t.Errorf("streams: %s", out)
	}
	lines := harness.StartCommand(t, strings.NewReader("one\ntwo\n"), "publish", "orders", "--stream", streams)
	if code := lines.Wait(clientTimeout); code != 0 {
		t.Errorf("publish: exit %d: %s", code, lines.Err())
	}
	if out := harness.Run(t, "MILLRACE_STREAM="+streams, "consume", "orders"); out != "one\ntwo\n" {
		t.Errorf("M3: consumed %q", out)
	}
	harness.Run(t, "bench", "produce", "--messages", "1000", "--stream", streams)
}
