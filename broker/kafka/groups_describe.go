package kafka

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// This file shows groups to tools. A user sees only the groups and partitions of the streams that it may read.

// Kafka's states of a group.
const (
	stateStable      = "Stable"
	stateRebalancing = "PreparingRebalance"
	stateSyncing     = "CompletingRebalance" // only a led group
	stateReconciling = "Reconciling"         // only a group of the type consumer
	stateEmpty       = "Empty"               // it has only stored offsets
	stateDead        = "Dead"                // it does not exist
)

// Kafka's types of a group.
const (
	classicGroup  = "classic"
	consumerGroup = "consumer"
)

var errNoConsumerGroup = refuse(groupIDNotFound, "no member of the group speaks the consumer protocol")

// streamAssignor is shown for a group that has only stream consumers.
const streamAssignor = "millrace"

// runningGroup is a group with members, of either protocol.
type runningGroup struct {
	partitions []*catalog.Group
	kafka      []catalog.KafkaMember
	led        *catalog.Led // or nil
}

// runningGroup returns what the user may see of a group. A member without any partition shows only to its own user.
func (h *handlers) runningGroup(view *catalog.State, readable readableTopics, name string) (running runningGroup, visible bool) {
	if checkGroupID(name) != nil {
		return running, false
	}
	for g := range view.GroupsNamed(h.client.VHost(), name) {
		if h.client.May(catalog.Read, g.Stream) {
			running.partitions = append(running.partitions, g)
		}
	}
	if g, exists := view.KafkaGroup(h.client.VHost(), name); exists {
		running.kafka = h.visibleMembers(g, readable)
		if g.IsLed() && len(running.kafka) > 0 {
			running.led = &g.Led
		}
	}
	return running, len(running.partitions)+len(running.kafka) > 0
}

// runningGroups returns all that the user may see, by name.
func (h *handlers) runningGroups(view *catalog.State, readable readableTopics) map[string]runningGroup {
	names := map[string]bool{}
	for g := range view.Groups() {
		names[g.Name] = true
	}
	for g := range view.KafkaGroups() {
		names[g.Name] = true
	}
	all := map[string]runningGroup{}
	for name := range names {
		if g, visible := h.runningGroup(view, readable, name); visible {
			all[name] = g
		}
	}
	return all
}

// visibleMembers returns the members that the user may see.
func (h *handlers) visibleMembers(g *catalog.KafkaGroup, readable readableTopics) []catalog.KafkaMember {
	if g.IsLed() && g.Led.Type != catalog.ConsumerType {
		if h.client.May(catalog.Read, catalog.GroupResource(g.Name)) {
			return g.Members
		}
		return nil
	}
	user := h.client.User()
	return slices.DeleteFunc(slices.Clone(g.Members), func(m catalog.KafkaMember) bool {
		return m.User != user && !slices.ContainsFunc(m.Topics, readable.hasAny)
	})
}

// kind returns the group's type, which is classic unless a member speaks the consumer protocol.
func (g runningGroup) kind() string {
	if slices.ContainsFunc(g.kafka, func(m catalog.KafkaMember) bool { return m.SpeaksConsumerProtocol() }) {
		return consumerGroup
	}
	return classicGroup
}

// listedState is state in the words of the group's type.
func (g runningGroup) listedState() string {
	if state := g.state(); state == stateStable || g.kind() == classicGroup {
		return state
	}
	return stateReconciling
}

func (g runningGroup) protocolType() string {
	if g.led != nil {
		return g.led.Type
	}
	return catalog.ConsumerType
}

func (g runningGroup) state() string {
	if g.led != nil {
		return ledStates[g.led.Phase]
	}
	moves := func(p *catalog.Group) bool {
		return slices.ContainsFunc(p.Members, func(m catalog.Member) bool {
			unclaimed := m.Kafka && m.Role == catalog.Active && !m.Held
			return unclaimed || m.Role == catalog.Stopping
		})
	}
	if slices.ContainsFunc(g.partitions, moves) || slices.ContainsFunc(g.kafka, func(m catalog.KafkaMember) bool { return m.Joining }) {
		return stateRebalancing
	}
	return stateStable
}

// storedGroups returns the names that have an offset in a readable stream. It waits a moment for elections, such as a
// new stream's. It then fails if a leader is silent, because a lag monitor would otherwise drop a group just when that
// has stopped.
func (h *handlers) storedGroups(view *catalog.State) (map[string]bool, error) {
	var readable []chunk.Incarnation
	for stream := range view.StreamsOf(h.client.VHost()) {
		if h.client.May(catalog.Read, stream.Name) {
			readable = append(readable, stream.Incarnation)
		}
	}
	var names []string
	err := (&leaders{client: h.client}).retry(func() (err error) {
		names, err = h.consumerNames(readable)
		return err
	})
	groups := map[string]bool{}
	for _, name := range names {
		consumer, isStart := tracking.ConsumerOf(name)
		p := tracking.Position{Stored: !isStart, Remembered: isStart, Untracked: h.client.Broker().Untracked(consumer)}
		if _, known := p.WithStart(); known && checkGroupID(consumer) == nil {
			groups[consumer] = true
		}
	}
	for group := range groups { // a long name's start is stored under an abridged name, which is no further group
		if abridged, _ := tracking.ConsumerOf(tracking.StartName(group)); abridged != group {
			delete(groups, abridged)
		}
	}
	return groups, err
}

// consumerNames asks the present leaders of those streams that still exist. Each of its errors is retriable.
func (h *handlers) consumerNames(of []chunk.Incarnation) ([]string, error) {
	view := h.client.Directory().View()
	var streams []*catalog.Stream
	for _, incarnation := range of {
		if stream, exists := view.Incarnation(incarnation); exists {
			streams = append(streams, stream)
		}
	}
	ctx, cancel := h.client.RequestContext()
	defer cancel()
	names, err := h.config.ConsumerNames(ctx, streams)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", route.ErrUnavailable, err)
	}
	return names, nil
}

func (h *handlers) listGroups(q *kmsg.ListGroupsRequest, a *kmsg.ListGroupsResponse) {
	passes := func(filter []string, value string) bool {
		return len(filter) == 0 || slices.ContainsFunc(filter, func(s string) bool { return strings.EqualFold(s, value) })
	}
	wanted := func(state, kind string) bool { return passes(q.StatesFilter, state) && passes(q.TypesFilter, kind) }
	err := h.client.CatchUp()
	view := h.client.Directory().View()
	var stored map[string]bool
	if err == nil && wanted(stateEmpty, classicGroup) {
		stored, err = h.storedGroups(view)
	}
	if a.ErrorCode = codeOf(err, coordinatorLoadInProgress); err != nil {
		return
	}
	states := map[string]string{}
	for name := range stored {
		states[name] = stateEmpty
	}
	running := h.runningGroups(view, h.readableTopics(view))
	for name, g := range running {
		states[name] = g.listedState()
	}
	brokers := h.brokers()
	for _, name := range slices.Sorted(maps.Keys(states)) {
		if g := running[name]; wanted(states[name], g.kind()) && brokers.listsGroup(name) {
			a.Groups = append(a.Groups, kmsg.ListGroupsResponseGroup{Group: name, ProtocolType: g.protocolType(), GroupState: states[name], GroupType: g.kind()})
		}
	}
}

// catchUpToDescribe avoids a raft entry, because a lag monitor describes all groups every few seconds.
func (h *handlers) catchUpToDescribe() error {
	if h.client.CatchUpWithoutWrite() == nil {
		return nil
	}
	return h.client.CatchUp()
}

func (h *handlers) describeGroups(q *kmsg.DescribeGroupsRequest, a *kmsg.DescribeGroupsResponse) {
	behind := h.catchUpToDescribe()
	view := h.client.Directory().View()
	readable := h.readableTopics(view)
	stopped := stoppedGroups{h: h, search: h.searchOffsetsIn(view), all: sync.OnceValues(func() (map[string]bool, error) { return h.storedGroups(view) })}
	for name := range eachOnce(q.Groups) {
		answer := kmsg.NewDescribeGroupsResponseGroup()
		answer.Group = name
		err := cmp.Or(checkGroupID(name), behind)
		if g, runs := h.runningGroup(view, readable, name); g.led != nil && err == nil {
			g.describeLed(readable, &answer)
		} else if runs && err == nil {
			g.describe(g.members(readable, h.topics.placesOf), &answer)
		} else if err == nil {
			var exists bool
			exists, err = stopped.has(name)
			answer.State = stateDead
			if exists {
				answer.State = stateEmpty
				answer.ProtocolType = catalog.ConsumerType
			}
		}
		answer.ErrorCode = codeOf(err, coordinatorLoadInProgress)
		a.Groups = append(a.Groups, answer)
	}
}

// describeConsumerGroups answers "not found" for a classic group, after which clients ask DescribeGroups.
func (h *handlers) describeConsumerGroups(q *kmsg.ConsumerGroupDescribeRequest, a *kmsg.ConsumerGroupDescribeResponse) {
	behind := h.catchUpToDescribe()
	view := h.client.Directory().View()
	readable := h.readableTopics(view)
	for name := range eachOnce(q.Groups) {
		answer := kmsg.NewConsumerGroupDescribeResponseGroup()
		answer.Group = name
		err := cmp.Or(checkGroupID(name), behind)
		if g, _ := h.runningGroup(view, readable, name); err == nil && g.kind() == consumerGroup {
			g.describeAsConsumerGroup(g.members(readable, h.topics.placesOf), h.client.User(), &answer)
		} else if err == nil {
			err = errNoConsumerGroup
		}
		answer.ErrorCode = codeOf(err, coordinatorLoadInProgress)
		answer.ErrorMessage = messageOf(err)
		a.Groups = append(a.Groups, answer)
	}
}

// eachOnce leaves out repeated names, because a small request must not get a huge answer.
func eachOnce(names []string) iter.Seq[string] {
	return func(yield func(string) bool) {
		seen := map[string]bool{}
		for _, name := range names {
			if !seen[name] && !yield(name) {
				return
			}
			seen[name] = true
		}
	}
}
