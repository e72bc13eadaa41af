package admin

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/shell"
)

// This file has the findings and the advice about a super stream of which only some partitions are undeleted.

// canReturn reports whether a deleted super stream has all its partitions, and its name is free.
func canReturn(view *catalog.State, vhost, super string, selects func(*catalog.DeletedTopic) bool) bool {
	_, taken := view.Exchange(vhost, super)
	return !taken && slices.ContainsFunc(view.DeletedSuperStreams(vhost, super), func(x *catalog.DeletedTopic) bool { return x.Lacks == 0 && selects(x) })
}

// completable returns the first of a stream's deleted super streams that can return, or "".
func completable(view *catalog.State, vhost string, places []catalog.FormerPartition) string {
	for _, place := range places {
		if canReturn(view, vhost, place.Super, func(x *catalog.DeletedTopic) bool { return x.Created == place.Created }) {
			return place.Super
		}
	}
	return ""
}

// undeleteAdvice continues an error about a super stream whose partitions' names are taken.
func undeleteAdvice(view *catalog.State, vhost, super string) string {
	isPartlyBack := func(x *catalog.DeletedTopic) bool { return len(x.Back) > 0 && hasItsNames(view, x, super) }
	return when(canReturn(view, vhost, super, isPartlyBack), fmt.Sprintf("; %s brings back the deleted super stream", shell.Millrace("super undelete", super).In(vhost)))
}

// isRenamed reports whether a former partition has returned under another name, and so counts as a stream of its own.
func isRenamed(d *catalog.Deleted, super string) bool { return d.NameIn(super) != d.Stream.Name }

// hasItsNames reports whether no partition is renamed, and no other stream has taken a partition's name.
func hasItsNames(view *catalog.State, x *catalog.DeletedTopic, super string) bool {
	return !slices.ContainsFunc(x.All(), func(d *catalog.Deleted) bool { return isRenamed(d, super) || isNameTaken(view, d, super) })
}

func isNameTaken(view *catalog.State, d *catalog.Deleted, super string) bool {
	other, exists := view.Stream(d.Stream.VHost, d.NameIn(super))
	return exists && other.Incarnation != d.Stream.Incarnation
}

func (q *DeletedRequest) partialFindings(before, after *catalog.State, found *catalog.DeletedTopic) []Finding {
	if q.Super {
		return q.completionFindings(before, found)
	}
	places := found.Deleted[0].FormerPartitions()
	super := completable(before, q.VHost, places)
	whole := shell.Millrace("super undelete", super).In(q.VHost).String()
	switch {
	case super == "":
		return nil
	case completable(after, q.VHost, places) == "":
		return []Finding{blocking(FindingPartition, whole, "%q is a partition of %q, which could not return any more, because a node runs release 0.10", q.Name, super).in(q.VHost, super)}
	}
	isReady := canReturn(after, q.VHost, super, func(x *catalog.DeletedTopic) bool { return hasItsNames(after, x, super) })
	return []Finding{note(FindingPartition, "%q is only one of the %d partitions of %q, and returns as a plain stream%s",
		q.Name, places[0].Of, super, when(isReady, "; "+whole+" brings back the whole")).in(q.VHost, super)}
}

// completionFindings refuses a partition with another name, because permissions and policies match partitions by their names.
func (q *DeletedRequest) completionFindings(view *catalog.State, found *catalog.DeletedTopic) []Finding {
	for _, d := range found.All() {
		if !isRenamed(d, q.Name) {
			continue
		}
		remedy := shell.Millrace("stream undelete", d.Stream.Name).In(q.VHost).With("--as", d.NameIn(q.Name)).String()
		if isNameTaken(view, d, q.Name) {
			remedy = fmt.Sprintf("first delete the other stream that is called %q", d.NameIn(q.Name))
		} else if slices.Contains(found.Back, d.Stream) {
			remedy = "delete that stream, and then run " + remedy
		}
		return []Finding{blocking(FindingPartition, remedy,
			"the partition %q is called %q now, so permissions and policies for %q may miss it", d.NameIn(q.Name), d.Stream.Name, q.Name).in(q.VHost, q.Name)}
	}
	var names []string
	for _, s := range found.Back {
		names = append(names, s.Name)
	}
	if names == nil {
		return nil
	}
	return []Finding{note(FindingPartition, "the streams that are back already become partitions of %q again: %s", q.Name, firstNames(names)).in(q.VHost, q.Name)}
}
