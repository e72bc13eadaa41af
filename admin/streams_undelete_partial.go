package admin

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/shell"
)

// This file has the findings and the advice about a super stream of which only some partitions are undeleted.

// canReturn reports whether a deleted super stream has all its partitions, and its name is free.
func canReturn(view *catalog.State, vhost, super string, selects func(*catalog.DeletedSuperStream) bool) bool {
	_, taken := view.Exchange(vhost, super)
	return !taken && slices.ContainsFunc(view.DeletedSuperStreams(vhost, super), func(x *catalog.DeletedSuperStream) bool { return x.Lacks == 0 && selects(x) })
}

// completable returns the first of a stream's deleted super streams that can return, or "".
func completable(view *catalog.State, vhost string, places []catalog.FormerPartition) string {
	for _, place := range places {
		if canReturn(view, vhost, place.Super, func(x *catalog.DeletedSuperStream) bool { return x.Created == place.Created }) {
			return place.Super
		}
	}
	return ""
}

// undeleteAdvice continues an error about a super stream whose partitions' names are taken.
func undeleteAdvice(view *catalog.State, vhost, super string) string {
	isPartlyBack := func(x *catalog.DeletedSuperStream) bool { return len(x.Back) > 0 }
	return when(canReturn(view, vhost, super, isPartlyBack), fmt.Sprintf("; %s brings back the deleted super stream", shell.Millrace("super undelete", super).In(vhost)))
}

// isRenamed reports whether a former partition has returned under another name, and so counts as a stream of its own.
func isRenamed(s *catalog.Stream, super string) bool { return s.NameIn(super) != s.Name }

func (q *DeletedRequest) partialFindings(before, after *catalog.State, found *catalog.DeletedSuperStream) []Finding {
	if q.Super {
		return q.completionFindings(found)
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
	return []Finding{note(FindingPartition, "%q is only one of the %d partitions of %q, and returns as a plain stream; %s brings back the whole", q.Name, places[0].Of, super, whole).in(q.VHost, super)}
}

// completionFindings refuses a partition with another name, because permissions and policies match partitions by their names.
func (q *DeletedRequest) completionFindings(found *catalog.DeletedSuperStream) []Finding {
	for _, s := range found.Streams() {
		if !isRenamed(s, q.Name) {
			continue
		}
		remedy := shell.Millrace("stream undelete", s.Name).In(q.VHost).With("--as", s.NameIn(q.Name)).String()
		return []Finding{blocking(FindingPartition, when(slices.Contains(found.Back, s), "delete that stream, and then run ")+remedy,
			"the partition %q is called %q now, so permissions and policies for %q may miss it", s.NameIn(q.Name), s.Name, q.Name).in(q.VHost, q.Name)}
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
