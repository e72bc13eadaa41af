package whole

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file takes the consumer protocol through the faults. Its scripted members visit random nodes, lose answers, delay
// requests, give partitions up late, and keep leaving and joining under the same ids. The mixed group has franz-go's members.

const (
	beaters = 3
	// beatsInVisit go to one node. A visit is shorter than strayTimeMax.
	beatsInVisit = 4
)

func (w *world) startBeaters() {
	k := w.kafka
	c := k.open()
	defer c.Close()
	g := &beatingGroup{app: k, name: "beating", topic: kafkaTopic}
	w.demand("K5", func() string {
		a, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &g.topic}}}).RequestWith(context.Background(), c)
		if err == nil {
			g.topicID = a.Topics[0].TopicID
		}
		return unless(g.topicID != [16]byte{}, kafkaTopic+" has no id")
	})
	for range beaters {
		go (&unreliableBeater{beater: g.add()}).run()
	}
	k.beating = g
}

// unreliableBeater behaves well while the services are held, so that the group can settle.
type unreliableBeater struct {
	*beater
	delayed *beat // it was given up, and has yet to arrive
}

// run leaves the member to its session timeout once the groups have been checked.
func (m *unreliableBeater) run() {
	k := m.group.app
	for !k.groupsEnd.Load() {
		c := k.open()
		node := c.SeedBrokers()[0] // it repeats no request
		for turn := 0; turn < beatsInVisit && m.step(node); turn++ {
			time.Sleep(heartbeatEvery/2 + rand.N(heartbeatEvery))
		}
		c.Close()
		time.Sleep(spreadTime)
	}
}

func (m *unreliableBeater) step(node kmsg.Requestor) (goesOn bool) {
	k := m.group.app
	ctx, cancel := context.WithTimeout(context.Background(), 2*roverTimeout)
	defer cancel()
	sometimes := func(n int) bool { return !k.held.Load() && oneIn(n) }
	if m.delayed != nil && !sometimes(2) {
		if m.mayArrive(*m.delayed) {
			_, _ = node.Request(ctx, m.delayed.ConsumerGroupHeartbeatRequest) // nobody waits for that answer any more
			k.events.add("delayed heartbeats", 1)
		}
		m.delayed = nil
	}
	if !sometimes(2) {
		m.stopRevoked()
	}
	switch {
	case sometimes(24):
		_, _ = node.Request(ctx, m.leave()) // if it fails, the next join replaces the member
		return false
	case sometimes(48):
		m.forget()
	case m.delayed == nil && sometimes(8):
		m.delayed = new(m.nextBeat())
		return false
	}
	b := m.nextBeat()
	a, err := b.RequestWith(ctx, node)
	if err != nil {
		return false
	}
	if sometimes(6) {
		k.events.add("lost answers to heartbeats", 1)
		return false
	}
	if m.hear(b, a) == nil && b.MemberEpoch == 0 {
		m.commitAsEarlierLife(ctx, node)
	}
	return a.ErrorCode == 0
}

// commitAsEarlierLife needs a calm cluster, because a node that is cut off may still know that life.
func (m *unreliableBeater) commitAsEarlierLife(ctx context.Context, node kmsg.Requestor) {
	k := m.group.app
	if m.earlierEpoch == 0 || !k.calm.since(time.Now().Add(-recoveryTime)) {
		return
	}
	time.Sleep(spreadTime) // franz-go may reconnect to any node
	a, err := m.commitRequest(m.earlierEpoch, kafkaPartition(0).at(1)).RequestWith(ctx, node)
	if err != nil {
		return
	}
	if err := kerr.ErrorForCode(a.Topics[0].Partitions[0].ErrorCode); errors.Is(err, kerr.UnknownMemberID) {
		k.events.add("commits of an earlier life", 1)
	} else if !kerr.IsRetriable(err) {
		k.fail("K23: in %s, a commit with the epoch of an earlier life gives %v", m.group.name, err)
	}
}

// checkBeaters needs held services.
func (w *world) checkBeaters() {
	if g := w.kafka.beating; g != nil {
		w.demand("K24", func() string { return unfair(g.app.partitionsOf(g.topic), g.holders(), beaters, false) })
	}
}

// A memberProtocol is how a member talks to the cluster.
type memberProtocol string

const (
	classicProtocol  memberProtocol = "classic"
	consumerProtocol memberProtocol = "consumer"
	streamProtocol   memberProtocol = "stream"
)

var allProtocols = []memberProtocol{consumerProtocol, streamProtocol, classicProtocol}

// protocolsIn returns those of a group's members in the catalog.
func protocolsIn(view *catalog.State, vhost, group string) map[memberProtocol]bool {
	found := map[memberProtocol]bool{}
	if g, exists := view.KafkaGroup(vhost, group); exists {
		for _, m := range g.Members {
			found[consumerProtocol] = found[consumerProtocol] || m.SpeaksConsumerProtocol() && !m.IsPaused()
			found[classicProtocol] = found[classicProtocol] || !m.SpeaksConsumerProtocol()
		}
	}
	if g, exists := view.Group(vhost, partitionName(kafkaTopic, 0), group); exists {
		found[streamProtocol] = slices.ContainsFunc(g.Members, func(m catalog.Member) bool { return !m.Kafka })
	}
	return found
}

// The events of a step that meets the consumer protocol. Each ends with the step's verb.
const (
	allProtocolsEvent = "all protocols in one group in a "
	holdersEvent      = "holders on the consumer protocol in a "
)

// protocolEvents returns what countProtocols counts for some steps.
func protocolEvents(verbs ...string) (events []string) {
	for _, verb := range verbs {
		events = append(events, allProtocolsEvent+verb, holdersEvent+verb)
	}
	return events
}

// countProtocols notes what a step meets as it begins.
func (w *world) countProtocols(verb string) {
	if w.kafka.mixed != nil && w.hasProtocols(allProtocols) {
		w.events.add(allProtocolsEvent+verb, 1)
	}
	if w.kafka.beating != nil && len(w.kafka.beating.holders()) > 0 {
		w.events.add(holdersEvent+verb, 1)
	}
}

func (w *world) hasProtocols(wanted []memberProtocol) bool {
	if w.servingNode() == nil {
		return false
	}
	found := protocolsIn(w.catalogView(), w.kafka.vhost, w.kafka.mixed.name)
	return !slices.ContainsFunc(wanted, func(p memberProtocol) bool { return !found[p] })
}

// missingProtocol returns "" if a step would meet the members that the seed promises.
func (w *world) missingProtocol() string {
	k := w.kafka
	switch {
	case k.mixed == nil:
		return ""
	case !w.hasProtocols(k.mixed.protocols):
		return k.mixed.name + " lacks a member of some protocol"
	}
	return unless(len(k.beating.holders()) > 0, "no member of "+k.beating.name+" gets a partition")
}

// awaitProtocols precedes a step until one of its kind has been counted, because some seeds have only one. The members
// then stay until the caller releases them.
func (w *world) awaitProtocols(verb string) (release func()) {
	k := w.kafka
	event := holdersEvent
	if k.mixed != nil && len(k.mixed.protocols) == len(allProtocols) {
		event = allProtocolsEvent
	}
	counts := w.events.all()
	isCounted := counts[event+verb] > 0 && counts[holdersEvent+verb] > 0
	if isCounted || !slices.Contains([]string{"kill", "cut", "grow"}, verb) {
		return func() {}
	}
	held := k.held.Swap(true)
	w.demand("K5", w.missingProtocol)
	return func() { k.held.Store(held) }
}
