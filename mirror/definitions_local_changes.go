package mirror

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
)

// warnOfUndoing is an admin.Reviewer. It names the local changes that a feed's next reading takes back (R1).
func warnOfUndoing(before, after *catalog.State) []Finding {
	names := slices.Concat(undoneDefinitions(before, after), undoneLimits(before, after))
	if len(names) == 0 {
		return nil
	}
	return []Finding{{Kind: admin.FindingFeed, Severity: Noted, Text: fmt.Sprintf(
		"a feed copies %s from its source, and will undo this change; make it on the source, or after the promotion", strings.Join(firstOf(names), ", "))}}
}

func undoneDefinitions(before, after *catalog.State) (names []string) {
	f := after.WholeFeed()
	if f == nil {
		return nil
	}
	own := ownershipOf(after, f)
	old := digestsHere(before)
	now := digestsHere(after)
	both := maps.Clone(old)
	maps.Copy(both, now)
	for i := range both {
		if old[i] != now[i] && own.undoes(i, now[i]) {
			names = append(names, describeItem(i, "").title())
		}
	}
	slices.Sort(names)
	return names
}

// undoes reports whether the feed would replace an item's value, which is given as a digest.
func (o ownership) undoes(i catalog.Item, value string) bool {
	switch last, known := o.view.Baseline(i); {
	case o.leavesAlone(i):
		return false
	case !known:
		return o.view.Copied(i)
	case last.Source == "":
		return value != "" && o.view.Copied(i)
	default:
		return !agrees(value, last.Source)
	}
}

func undoneLimits(before, after *catalog.State) (names []string) {
	for s := range after.Streams() {
		old, existed := before.Incarnation(s.Incarnation)
		if !existed || old == s || after.FeedOf(s) == nil {
			continue
		}
		if a, b := old.Retention(), s.Retention(); a.LoweredLimits(b) != "" || b.LoweredLimits(a) != "" {
			names = append(names, fmt.Sprintf("the retention of %q", s.Name))
		} else if old.Kafka != s.Kafka {
			names = append(names, fmt.Sprintf("the Kafka configs of %q", s.Name))
		}
	}
	return names
}
