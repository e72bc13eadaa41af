package cluster

import (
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
	for g := range view.KafkaGroups() {
		expired := expiredMembers{group: g}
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
			if timeout := t.expired(m, s.now); timeout != "" {
				expired.members = append(expired.members, expiredMember{KafkaMember: m, timeout: timeout})
			}
		}
		if len(expired.members) > 0 {
			all = append(all, expired)
		}
	}
	return all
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
func (t *sessionTimer) expired(m *catalog.KafkaMember, now time.Duration) string {
	switch {
	case (now - t.heard).Milliseconds() > int64(m.SessionMS):
		return "session"
	case t.rebalancing && (now-t.told).Milliseconds() > int64(m.RebalanceMS):
		return "rebalance"
	}
	return ""
}
