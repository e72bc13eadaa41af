package kafka

import (
	"cmp"
	"fmt"
	"maps"
	"net"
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
	stateEmpty       = "Empty"               // it has only stored offsets
	stateDead        = "Dead"                // it does not exist
)

// streamAssignor is shown for a group that has only stream consumers.
const streamAssignor = "millrace"

// runningGroup is a group with members, of either protocol.
type runningGroup struct {
	partitions []*catalog.Group
	kafka      []catalog.KafkaMember
	led        *catalog.Led // or nil
}

// runningGroups returns those that the user may see, by name. A member without any partition shows only to its own user.
func (h *handlers) runningGroups(view *catalog.State) map[string]runningGroup {
	vhost := h.client.VHost()
	all := map[string]runningGroup{}
	seen := map[[2]string]bool{} // group and member
	for g := range view.Groups() {
		if g.VHost != vhost || checkGroupID(g.Name) != nil || !h.client.May(catalog.Read, g.Stream) {
			continue
		}
		all[g.Name] = runningGroup{partitions: append(all[g.Name].partitions, g)}
		for i := range g.Members {
			if m := &g.Members[i]; m.Kafka {
				seen[[2]string{g.Name, m.Instance.ID}] = true
			}
		}
	}
	user := h.client.Login().Identity().Name
	readable := h.readableTopics(view)
	for g := range view.KafkaGroups() {
		if g.VHost != vhost {
			continue
		}
		running := all[g.Name]
		if g.IsLed() {
			running.led = &g.Led
			running.kafka = h.visibleLedMembers(g, readable.hasAny)
		} else {
			running.kafka = slices.DeleteFunc(slices.Clone(g.Members), func(m catalog.KafkaMember) bool { return m.User != user && !seen[[2]string{g.Name, m.ID}] })
		}
		if len(running.kafka) > 0 {
			all[g.Name] = running
		}
	}
	return all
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
	wanted := func(state string) bool {
		return len(q.StatesFilter) == 0 || slices.ContainsFunc(q.StatesFilter, func(s string) bool { return strings.EqualFold(s, state) })
	}
	err := h.client.CatchUp()
	view := h.client.Directory().View()
	var stored map[string]bool
	if err == nil && wanted(stateEmpty) {
		stored, err = h.storedGroups(view)
	}
	if a.ErrorCode = codeOf(err, coordinatorLoadInProgress); err != nil {
		return
	}
	states := map[string]string{}
	for name := range stored {
		states[name] = stateEmpty
	}
	running := h.runningGroups(view)
	for name, g := range running {
		states[name] = g.state()
	}
	brokers := h.brokers()
	for _, name := range slices.Sorted(maps.Keys(states)) {
		if wanted(states[name]) && brokers.listsGroup(name) {
			a.Groups = append(a.Groups, kmsg.ListGroupsResponseGroup{Group: name, ProtocolType: running[name].protocolType(), GroupState: states[name]})
		}
	}
}

func (h *handlers) describeGroups(q *kmsg.DescribeGroupsRequest, a *kmsg.DescribeGroupsResponse) {
	behind := h.client.CatchUp()
	view := h.client.Directory().View()
	running := h.runningGroups(view)
	stored := sync.OnceValues(func() (map[string]bool, error) { return h.storedGroups(view) })
	numbers := sync.OnceValue(func() map[string]topicPartition { return h.partitionNumbers(view) })
	readable := h.readableTopics(view)
	named := map[string]bool{}
	for _, name := range q.Groups {
		if named[name] { // a small request must not get a huge answer
			continue
		}
		named[name] = true
		answer := kmsg.NewDescribeGroupsResponseGroup()
		answer.Group = name
		err := cmp.Or(checkGroupID(name), behind)
		if g, runs := running[name]; g.led != nil && err == nil {
			g.describeLed(readable, &answer)
		} else if runs && err == nil {
			g.describe(view, h.client.VHost(), numbers, &answer)
		} else if err == nil {
			var names map[string]bool
			names, err = stored()
			answer.State = stateDead
			if names[name] {
				answer.State = stateEmpty
				answer.ProtocolType = catalog.ConsumerType
			}
		}
		answer.ErrorCode = codeOf(err, coordinatorLoadInProgress)
		a.Groups = append(a.Groups, answer)
	}
}

// partitionNumbers tells under which topic a stream is listed.
func (h *handlers) partitionNumbers(view *catalog.State) map[string]topicPartition {
	return numberPartitions(view, h.client.VHost(), listTopics(view, h.client.VHost(), h.topics.maySee))
}

// numberPartitions finds each stream in the first of the topics that has it.
func numberPartitions(view *catalog.State, vhost string, topics []string) map[string]topicPartition {
	numbers := map[string]topicPartition{}
	for _, name := range slices.Backward(topics) {
		for i, stream := range view.KafkaTopic(vhost, name).Streams {
			numbers[stream] = topicPartition{topic: name, partition: int32(i)}
		}
	}
	return numbers
}

// describedMember gathers a member's entries.
type describedMember struct {
	kmsg.DescribeGroupsResponseGroupMember
	numbers  map[string]topicPartition // by stream
	topics   map[string]bool
	assigned catalog.KafkaPartitions
}

// describe leaves the nonce out of each member's id, so that it can't be used for a commit.
func (g runningGroup) describe(view *catalog.State, vhost string, listed func() map[string]topicPartition, a *kmsg.DescribeGroupsResponseGroup) {
	a.State = g.state()
	a.ProtocolType = catalog.ConsumerType
	a.Protocol = streamAssignor
	members := map[string]*describedMember{}
	add := func(id, clientID, host string, numbers map[string]topicPartition) *describedMember {
		m := &describedMember{numbers: numbers, topics: map[string]bool{}, assigned: catalog.KafkaPartitions{}}
		m.MemberID = id
		m.ClientID = clientID
		m.ClientHost = "/" + host
		members[id] = m
		return m
	}
	for _, m := range g.kafka {
		a.Protocol = m.Assignor
		if described := add(m.ID, m.ClientID, m.Host, numberPartitions(view, vhost, m.Topics)); m.InstanceID != "" {
			described.InstanceID = new(m.InstanceID)
		}
	}
	for _, p := range g.partitions {
		for _, entry := range p.Members {
			id := cmp.Or(entry.Instance.ID, entry.Connection)
			m := members[id]
			if m == nil { // a stream consumer
				address, _, _ := strings.Cut(entry.Connection, " -> ")
				host, _, _ := net.SplitHostPort(address)
				m = add(id, entry.Instance.ConnectionName, host, listed())
			}
			m.add(p.Stream, &entry)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(members)) {
		m := members[id]
		for _, partitions := range m.assigned {
			slices.Sort(partitions)
		}
		m.ProtocolMetadata = encodeSubscription(slices.Sorted(maps.Keys(m.topics)))
		m.MemberAssignment = encodeAssignment(m.assigned)
		a.Members = append(a.Members, m.DescribeGroupsResponseGroupMember)
	}
}

func (m *describedMember) add(stream string, entry *catalog.Member) {
	at, isTopic := m.numbers[stream]
	if !isTopic {
		return
	}
	m.topics[at.topic] = true
	if entry.Role != catalog.Waiting && entry.Reach != catalog.PresumedDown {
		m.assigned[at.topic] = append(m.assigned[at.topic], at.partition)
	}
}
