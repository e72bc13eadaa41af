//go:build cases

package management

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// TestNames_acrossNodes has nodes pass calls with odd names on to the leader of a
// stream: while a cluster is upgraded from the last release, and afterwards.
func TestNames_acrossNodes(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	c := harness.LastRelease.StartCluster(t, 3)
	w := rig.NewWorld(t, c.Nodes[0])
	upgraded := c.Nodes[0]
	upgraded.Stop()
	if err := upgraded.TryUpgrade(); err != nil {
		t.Fatal(err)
	}
	if code, out := w.Run("", "replica", "transfer", "orders", c.Nodes[1].Name, "--vhost", "shop"); code != 0 {
		t.Fatalf("transfer: %d %s", code, out)
	}
	before := w.Contents()
	// forget stores an offset under each name and forgets it again, at one node.
	forget := func(at *harness.Node) {
		t.Helper()
		w.Node = at
		for _, name := range odd {
			for _, args := range []string{"tracking set --vhost shop --yes -- orders NAME 7", "tracking get --vhost shop -- orders NAME", "tracking delete --vhost shop --yes -- orders NAME"} {
				words := strings.Fields(args)
				for i := range words {
					words[i] = strings.Replace(words[i], "NAME", name, 1)
				}
				if code, out := w.Run("", words...); code != 0 {
					t.Errorf("millrace %q at %s: exit %d: %s", words, at.Name, code, out)
				}
			}
		}
		if got := rig.Changed(before, w.Contents()); len(got) > 0 {
			t.Fatalf("what was there before has changed at %s: %s", at.Name, got)
		}
	}
	forget(upgraded) // it passes them on to a node of the last release
	forget(c.Nodes[1])
	forget(c.Nodes[2])
	for _, n := range c.Nodes[1:] {
		n.Stop()
		if err := n.TryUpgrade(); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range c.Nodes {
		forget(n)
	}
}
