package admin

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file finds the consequences of changes to a user's rights.

func tagFindings(before, after *catalog.State, name string) []Finding {
	tagsIn := func(s *catalog.State) shownValues {
		user, _ := s.User(name) // the change has succeeded
		return shownValues{"tags": strings.Join(user.Tags, ", ")}
	}
	var findings []Finding
	if LosesResumeTag(before, after, name) {
		findings = append(findings, ResumeFinding(name))
	}
	return append(findings, replaceFindings(fmt.Sprintf("user %q", name), tagsIn(before), tagsIn(after))...)
}

func permissionFindings(before, after *catalog.State, vhost, user string) []Finding {
	patternsIn := func(s *catalog.State) shownValues {
		p, exists := s.Permission(vhost, user)
		if !exists {
			return nil
		}
		return shownValues{"configure": patternText(p.Configure), "write": patternText(p.Write), "read": patternText(p.Read), "groups": groupsText(p)}
	}
	return replaceFindings(fmt.Sprintf("the permission of %q in %q", user, vhost), patternsIn(before), patternsIn(after))
}

func groupsText(p *catalog.Permission) string {
	if p.Groups == "" {
		return patternText(catalog.AllGroups)
	}
	return patternText(p.Groups)
}

func topicPermissionFindings(before, after *catalog.State, vhost, user, exchange string) []Finding {
	patternsIn := func(s *catalog.State) shownValues {
		p, exists := s.TopicPermission(vhost, user, exchange)
		if !exists {
			return nil
		}
		return shownValues{"write": patternText(p.Keys.Write), "read": patternText(p.Keys.Read)}
	}
	patterns := patternsIn(after)
	if patterns == nil {
		patterns = shownValues{"write": "all keys", "read": "all keys"}
	}
	return replaceFindings(fmt.Sprintf("the keys of %q on %q", user, exchange), patternsIn(before), patterns)
}

// A reach lists the topics in which a permission allows an action.
type reach struct {
	whole, partly []string
	// missed are the super streams whose name the pattern matches, but none of whose partitions.
	missed []string
}

func reachOf(view *catalog.State, p *catalog.Permission, action catalog.Action) (r reach) {
	isPartition := map[string]bool{}
	for super := range view.SuperStreamsOf(p.VHost) {
		if !namesSuperStream(view, p.VHost, super.Name) {
			continue
		}
		allowed := 0
		for _, partition := range super.Partitions {
			isPartition[partition.Stream] = true
			if p.Allows(action, partition.Stream) {
				allowed++
			}
		}
		switch {
		case allowed == len(super.Partitions):
			r.whole = append(r.whole, super.Name)
		case allowed > 0:
			r.partly = append(r.partly, super.Name)
		case p.Allows(action, super.Name):
			r.missed = append(r.missed, super.Name)
		}
	}
	for s := range view.StreamsOf(p.VHost) {
		if !isPartition[s.Name] && p.Allows(action, s.Name) {
			r.whole = append(r.whole, s.Name)
		}
	}
	slices.Sort(r.whole)
	return r
}

func (r reach) String() string {
	switch {
	case r.partly != nil:
		return when(r.whole != nil, firstNames(r.whole)+", and ") + "only some partitions of " + firstNames(r.partly)
	case r.whole != nil:
		return firstNames(r.whole)
	}
	return "no existing stream"
}

// reachFindings says what a permission allows in the streams that exist.
func reachFindings(view *catalog.State, vhost, user string, dryRun bool) (list []Finding) {
	p, _ := view.Permission(vhost, user) // the change has succeeded
	reads := reachOf(view, p, catalog.Read)
	writes := reachOf(view, p, catalog.Write)
	missing := func(action, effect string, topics []string) {
		if topics != nil {
			list = append(list, note(FindingPattern, "%s matches %s, but no partition, so %s; a pattern such as %s matches numbered partitions too",
				action, firstNames(topics), effect, patternText("^"+regexp.QuoteMeta(topics[0])+`(-\d+)?$`)))
		}
	}
	missing("read", "the user can't consume there", reads.missed)
	missing("write", "only AMQP clients can publish there", writes.missed)
	if dryRun {
		list = append(list, note(FindingResult, "%q may then read %s; write to %s; delete %s; and use the Kafka groups that match %s",
			user, reads, writes, reachOf(view, p, catalog.Configure), groupsText(p)))
	}
	return list
}
