package cluster

import (
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

const (
	// sessionsCheckEvery is how much longer than its timeout a member may stay.
	sessionsCheckEvery = 500 * time.Millisecond
	// sessionsStepMax is the most that one check adds to the timers. After a longer time, the leader itself was
	// suspended, and the heartbeats may be waiting in its sockets.
	sessionsStepMax = 2 * sessionsCheckEvery
)

// sessionTimers decides which members of Kafka's groups have timed out. The zero value starts all sessions anew, which
// suits a new leader.
type sessionTimers struct {
	now     time.Duration
	members map[catalog.KafkaMemberRef]*sessionTimer
	phases  map[ledPhase]time.Duration // when each began
}

// ledPhase is a phase of one rebalance of a led group.
type ledPhase struct {
	vhost, group string
	generation   int32
	phase        catalog.LedPhase
}

// sessionTimer has one member's times, as readings of sessionTimers.now.
type sessionTimer struct {
	generation int32
	joining    bool
	heard      time.Duration
	node       protocol.NodeID // that got the last heartbeat; empty once it is gone
	// rebalancing means that the member must join again. told is when it first heard that.
	rebalancing bool
	told        time.Duration
}

// expiredMembers are of one group.
type expiredMembers struct {
	group   *catalog.KafkaGroup
	members []expiredMember
	// endsJoins means that a led group's rebalance goes on without the static members that are away.
	endsJoins bool
}

type expiredMember struct {
	*catalog.KafkaMember
	timeout string // which one
}

// tick takes the heartbeats that have come since the last call.
func (s *sessionTimers) tick(view *catalog.State, elapsed time.Duration, beats []heartbeat, up func(protocol.NodeID) bool) (all []expiredMembers) {
	s.now += min(elapsed, sessionsStepMax)
	for _, beat := range beats {
		if t := s.members[beat.Member]; t != nil {
			t.hear(beat, s.now)
		}
	}
	before := s.members
	s.members = make(map[catalog.KafkaMemberRef]*sessionTimer, len(before))
	phasesBefore := s.phases
	s.phases = map[ledPhase]time.Duration{}
	for g := range view.KafkaGroups() {
		expired := expiredMembers{group: g}
		isOverdue := s.timePhase(g, phasesBefore)
		keepsStatic := view.Agreed() >= catalog.Release011
		expired.endsJoins = isOverdue && keepsStatic && g.AwaitsOnlyStaticMembers()
		for i := range g.Members {
			m := &g.Members[i]
			ref := catalog.KafkaMemberRef{VHost: g.VHost, Group: g.Name, ID: m.ID}
			t := before[ref]
			if t == nil || t.generation != m.Generation || t.joining != m.Joining { // each half of a join is a sign of life
				t = &sessionTimer{generation: m.Generation, joining: m.Joining, heard: s.now, node: protocol.NodeID(m.Node)}
			}
			if t.node != "" && !up(t.node) { // the silence is not the client's fault, and it must first find another node
				t.node = ""
				t.heard = s.now
			}
			s.members[ref] = t
			timeout := t.expired(g, m, s.now)
			if timeout == "" && isOverdue && isRemovedWhenOverdue(g, m, keepsStatic) {
				timeout = "rebalance"
			}
			if timeout != "" {
				expired.members = append(expired.members, expiredMember{KafkaMember: m, timeout: timeout})
			}
		}
		if len(expired.members) > 0 || expired.endsJoins {
			all = append(all, expired)
		}
	}
	return all
}

// timePhase reports whether a led group has waited for its joins, or for its assignment, beyond its members' longest
// rebalance timeout. That runs whether or not they have heard of the rebalance. Otherwise a static member that is away
// would stall all others for its session timeout, which may be half an hour.
//
// While all members are static and away, nobody waits. The time then runs from the first join, so that those which
// return together share one rebalance.
func (s *sessionTimers) timePhase(g *catalog.KafkaGroup, before map[ledPhase]time.Duration) (isOverdue bool) {
	if !g.IsLed() || g.Led.Phase == catalog.LedStable {
		return false
	}
	phase := ledPhase{vhost: g.VHost, group: g.Name, generation: g.Led.Generation, phase: g.Led.Phase}
	began, known := before[phase]
	mustAct := func(m catalog.KafkaMember) bool { return m.Joining || !m.MayMissRebalance() }
	allAreAway := g.Led.Phase == catalog.LedJoining && !slices.ContainsFunc(g.Members, mustAct)
	if !known || allAreAway {
		began = s.now
	}
	s.phases[phase] = began
	var longest int32
	for i := range g.Members {
		longest = max(longest, g.Members[i].RebalanceMS)
	}
	return (s.now - began).Milliseconds() > int64(longest)
}

// isRemovedWhenOverdue reports whether a led group's rebalance waits for a member, and can't end with it otherwise.
func isRemovedWhenOverdue(g *catalog.KafkaGroup, m *catalog.KafkaMember, keepsStatic bool) bool {
	if g.Led.Phase == catalog.LedSyncing {
		return m.ID == g.Led.Leader
	}
	stays := keepsStatic && m.MayMissRebalance()
	return !m.Joining && !stays
}

func (t *sessionTimer) hear(beat heartbeat, now time.Duration) {
	if !t.rebalancing {
		t.told = now
	}
	t.rebalancing = beat.Rebalancing
	t.heard = now
	t.node = beat.Node
}

// expired names the timeout that is over, or returns "".
func (t *sessionTimer) expired(g *catalog.KafkaGroup, m *catalog.KafkaMember, now time.Duration) string {
	switch {
	case (now - t.heard).Milliseconds() > int64(m.SessionMS):
		return "session"
	case g.IsLed(): // timePhase has its rebalance timeout
	case t.rebalancing && (now-t.told).Milliseconds() > int64(max(m.RebalanceMS, m.SessionMS)): // it joins only after a heartbeat
		return "rebalance"
	}
	return ""
}
