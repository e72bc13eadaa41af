package kafka

import (
	"cmp"
	"maps"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var errGroupInUse = refuse(nonEmptyGroup, "the group has members, or a consumer is connected under its name")

// deleteGroups deletes the offsets that OffsetFetch shows to this user. Those in other streams stay.
func (h *handlers) deleteGroups(q *kmsg.DeleteGroupsRequest, a *kmsg.DeleteGroupsResponse) {
	refusal := h.checkDeleter(kmsg.DeleteGroups)
	view := h.client.Directory().View()
	readable := h.readableTopics(view)
	results := map[string]error{}
	var names, stopped []string
	for _, name := range q.Groups {
		if _, repeated := results[name]; repeated {
			continue
		}
		names = append(names, name)
		results[name] = cmp.Or(refusal, checkGroupID(name))
		if results[name] == nil {
			results[name] = h.checkMayDelete(name)
		}
		if running, _ := h.runningGroup(view, readable, name); results[name] == nil && len(running.kafka) > 0 {
			results[name] = errGroupInUse
		}
		if results[name] == nil {
			stopped = append(stopped, name)
		}
	}
	if len(stopped) > 0 {
		failures, err := h.deleteStoppedGroups(stopped)
		for _, name := range stopped {
			results[name] = cmp.Or(err, failures[name])
		}
	}
	for _, name := range names {
		a.Groups = append(a.Groups, kmsg.DeleteGroupsResponseGroup{Group: name, ErrorCode: codeOf(results[name], coordinatorLoadInProgress)})
	}
}

// deleteStoppedGroups takes groups without Kafka members. It returns the failures of single groups, or one of all.
func (h *handlers) deleteStoppedGroups(groups []string) (failures map[string]error, _ error) {
	view := h.client.Directory().View()
	streams := h.readableStreams(view, h.topics.all())
	ctx, cancel := h.client.RequestContext()
	defer cancel()
	connected, err := h.config.Connected(ctx, streams, groups)
	if err != nil {
		return nil, err
	}
	leaders := &leaders{client: h.client}
	stored, err := h.storedPositions(leaders, streams, groups)
	if err != nil {
		return nil, err
	}
	check := func(group string) error {
		switch {
		case len(connected[group]) > 0:
			return errGroupInUse
		case len(stored[group]) == 0:
			return errNoGroup
		}
		for incarnation := range stored[group] {
			stream, _ := view.Incarnation(incarnation) // it is one of streams
			if err := h.checkOffsetDeletable(leaders, stream, group); err != nil {
				return err
			}
		}
		return nil
	}
	failures = map[string]error{}
	for _, group := range groups {
		if failures[group] = check(group); failures[group] != nil {
			delete(stored, group)
		}
	}
	maps.Copy(failures, h.deletePositions(stored))
	return failures, nil
}
