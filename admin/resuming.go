package admin

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/broker"
)

// sharedOffsetsText names the users with the tag resume that have several consumers on one stream, on any nodes.
func sharedOffsetsText(nodes []Health) string {
	var names []string
	count := map[broker.Resuming]int{}
	for i := range nodes {
		for _, c := range nodes[i].Resuming {
			count[c]++
			if count[c] == 2 {
				names = append(names, fmt.Sprintf("%q on %q in %q", c.User, c.Stream, c.VHost))
			}
		}
	}
	slices.Sort(names)
	return because("consumers of one user share a stored offset, so the slower one skips messages when it restarts", some(names[:min(len(names), namedMax)], len(names)))
}
