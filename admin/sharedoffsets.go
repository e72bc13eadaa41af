package admin

import (
	"fmt"
	"maps"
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

// mixedFiltersText names the consumer groups whose members have different filters, on any nodes. Refusing such a
// member would block a rolling deploy that changes the filter.
func mixedFiltersText(nodes []Health) string {
	var names []string
	digests := map[[3]string]uint32{}
	for i := range nodes {
		for _, f := range nodes[i].GroupFilters {
			group := [3]string{f.VHost, f.Stream, f.Group}
			if other, seen := digests[group]; seen && other != f.Digest {
				names = append(names, consumerText(f))
			}
			digests[group] = f.Digest
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	return because("consumers of one name have different filters, so each skips messages that another wants", some(names[:min(len(names), namedMax)], len(names)))
}

// sharedNamesText names the consumer names that several consumers use outside a group, on any nodes.
func sharedNamesText(nodes []Health) string {
	count := map[string]int{}
	for i := range nodes {
		for _, f := range nodes[i].GroupFilters {
			count[consumerText(f)] += f.Ungrouped
		}
	}
	maps.DeleteFunc(count, func(_ string, consumers int) bool { return consumers < 2 })
	names := slices.Sorted(maps.Keys(count))
	return because("consumers outside a group share a name, so the slower one skips messages when it restarts", some(names[:min(len(names), namedMax)], len(names)))
}

func consumerText(f broker.GroupFilter) string {
	return fmt.Sprintf("%q on %q in %q", f.Group, f.Stream, f.VHost)
}

// filtersText names a node's consumers whose filter has a flaw.
func (h *Health) filtersText(flaw string, has func(broker.GroupFilter) bool) string {
	var names []string
	for _, f := range h.GroupFilters {
		if has(f) {
			names = append(names, consumerText(f))
		}
	}
	slices.Sort(names)
	return because(flaw, some(names[:min(len(names), namedMax)], len(names)))
}
