package admin

import (
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file refuses and reports a catalog.Miss. Imports, restores and feeds refuse none, because a copy must arrive whole.

// checkMissesNoTopic refuses a change of policies that causes a miss. One that exists may stay, so that a tool can repeat
// its policies.
func checkMissesNoTopic(before, after *catalog.State, vhost string) error {
	missed := map[string]bool{}
	for m := range before.Misses(vhost) {
		missed[m.Topic] = true
	}
	for m := range after.Misses(vhost) {
		if !missed[m.Topic] {
			return m.Err()
		}
	}
	return nil
}

// checkNotMissed refuses a new super stream that a policy would miss. An existing one gets another error.
func checkNotMissed(view *catalog.State, vhost, name string, partitions []catalog.Partition, arguments catalog.Arguments) error {
	if _, exists := view.Exchange(vhost, name); exists {
		return nil
	}
	var streams []*catalog.Stream
	for _, p := range partitions {
		s := &catalog.Stream{Name: p.Stream, Arguments: arguments}
		view.PoliciesOf(vhost).Govern(s)
		streams = append(streams, s.With(s.KeepingDeclared()))
	}
	if m, missed := view.MissOf(vhost, name, slices.Values(streams)); missed {
		return m.Err()
	}
	return nil
}

func findMisses(view *catalog.State) (misses []catalog.Miss) {
	for v := range view.VHosts() {
		misses = slices.AppendSeq(misses, view.Misses(v.Name))
	}
	return misses
}

func missesText(misses []catalog.Miss) string {
	var texts []string
	for _, m := range misses[:min(len(misses), namedMax)] {
		texts = append(texts, m.String())
	}
	return because("policies miss topics", some(texts, len(misses)))
}

func missedSubjects(misses []catalog.Miss) (list []Subject) {
	for _, m := range misses[:min(len(misses), subjectsMax)] {
		list = append(list, Subject{VHost: m.VHost, Stream: m.Topic})
	}
	return list
}
