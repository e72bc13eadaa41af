package catalog

import (
	"math"
	"slices"
)

// A led group is a KafkaGroup in which one client, the leader, computes the assignment, as in Kafka's classic protocol.
// The catalog carries the members' bytes without reading them, and takes the group through its rebalances:
//
//	         a join or a removal            all have joined            the leader's assignment
//	Stable ─────────────────────► Joining ─────────────────► Syncing ─────────────────────────► Stable
//	                                 ▲                          │
//	                                 └──────────────────────────┘
//	                                     a join or a removal
//
// So any node can answer any member, and a rebalance outlasts the loss of a node. A group stays led until it is empty.
// At the rebalance timeout, the joins also end without the static members that are away; see EndLedJoins.

// LedPhase is how far a led group's rebalance has come.
type LedPhase string

// The phases of a rebalance.
const (
	LedJoining LedPhase = "joining" // it waits for the members' joins
	LedSyncing LedPhase = "syncing" // it waits for the leader's assignment
	LedStable  LedPhase = "stable"
)

// Led is what the members of a led group share. The fields after Phase describe the last generation whose joins have
// ended, also while the next one's are collected.
type Led struct {
	Type  string   `json:"type"` // the protocol type, such as "connect"
	Phase LedPhase `json:"phase"`

	Generation int32  `json:"generation,omitempty"`
	Protocol   string `json:"protocol,omitempty"`
	Leader     string `json:"leader,omitempty"`   // a member's ID, unless it has left since
	Assigned   bool   `json:"assigned,omitempty"` // the members have their Assignment
}

// ConsumerType is the protocol type of consumers, and of every group that is not led.
const ConsumerType = "consumer"

// LedProtocol is a protocol that a member offers. For a consumer, it is an assignor with the subscription.
type LedProtocol struct {
	Name     string `json:"name"`
	Metadata []byte `json:"metadata"`
}

// IsLed reports whether a client assigns the group's partitions or tasks.
func (g *KafkaGroup) IsLed() bool { return g.Led.Type != "" }

// Offer returns the member's metadata for a protocol.
func (m *KafkaMember) Offer(protocol string) (metadata []byte, offered bool) {
	for _, p := range m.Protocols {
		if p.Name == protocol {
			return p.Metadata, true
		}
	}
	return nil, false
}

// vote returns the protocol that most members prefer among those that all offer, or "" if there is none. The oldest
// member's order decides a tie. No member offers a protocol twice.
//
// Members from before a handover have no vote until they join. They offer the assignor that caused the handover.
func (g *KafkaGroup) vote() (chosen string) {
	offers := map[string]int{}
	var voters []*KafkaMember
	for i := range g.Members {
		if m := &g.Members[i]; len(m.Protocols) > 0 {
			voters = append(voters, m)
			for _, p := range m.Protocols {
				offers[p.Name]++
			}
		}
	}
	votes := map[string]int{}
	for _, m := range voters {
		at := slices.IndexFunc(m.Protocols, func(p LedProtocol) bool { return offers[p.Name] == len(voters) })
		if at < 0 {
			return ""
		}
		votes[m.Protocols[at].Name]++
	}
	for _, p := range voters[0].Protocols {
		if votes[p.Name] > votes[chosen] {
			chosen = p.Name
		}
	}
	return chosen
}

// advance begins a rebalance if a member has gone, and ends the joins once every member has joined.
// Every change of a led group passes here, so it also wakes the requests that wait.
func (e *edit) advance(g *KafkaGroup) {
	e.changes = append(e.changes, Change{Kind: LedGroupChanged})
	if old, ok := e.KafkaGroup(g.VHost, g.Name); ok && len(g.Members) < len(old.Members) {
		g.Led.Phase = LedJoining
	}
	if g.Led.Phase != LedJoining || len(g.Members) == 0 || slices.ContainsFunc(g.Members, func(m KafkaMember) bool { return !m.Joining }) {
		return
	}
	e.endJoins(g)
}

// endJoins begins the next generation with all members. At least one of them has joined, and only such a one can lead.
func (e *edit) endJoins(g *KafkaGroup) {
	leader := g.Led.Leader
	if at := g.member(leader); at < 0 || !g.Members[at].Joining {
		leader = g.Members[slices.IndexFunc(g.Members, func(m KafkaMember) bool { return m.Joining })].ID
	}
	g.Led = Led{Type: g.Led.Type, Phase: LedSyncing, Generation: e.nextGeneration(g), Protocol: g.vote(), Leader: leader}
	for i := range g.Members {
		m := &g.Members[i]
		m.Joining = false
		m.LedGeneration = g.Led.Generation
		m.Held = nil
		m.Assignment = nil
	}
}

// MayMissRebalance reports whether a member stays in a led group although a rebalance ends without its join. A static
// one does, unless it is from before a handover, because the leader needs its metadata.
func (m *KafkaMember) MayMissRebalance() bool { return m.InstanceID != "" && len(m.Protocols) > 0 }

// generationEpoch is the start of 2026, in seconds since 1970.
const generationEpoch = 1_767_225_600

// nextGeneration counts a led group's rebalances.
func (e *edit) nextGeneration(g *KafkaGroup) int32 {
	if g.Led.Generation == 0 {
		return e.firstGeneration(g)
	}
	return e.generationAfter(g.Led.Generation)
}

// firstGeneration returns a number above the generations and epochs that this cluster has given out. It is also at least
// the seconds since generationEpoch, which puts it above those of the cluster that a backup or a mirror came from.
//
// An empty group is forgotten, but its clients remember. Connect does not record a task's failure over a status of a
// higher generation. And a client of the consumer protocol keeps its id, so only the epoch tells its memberships apart.
func (e *edit) firstGeneration(g *KafkaGroup) int32 {
	seconds := min(max(int64(e.at)/1000-generationEpoch, 0), math.MaxInt32/2)
	return e.generationAfter(max(e.topGeneration, g.Generation, int32(seconds)))
}

func (e *edit) generationAfter(last int32) int32 {
	next := last%math.MaxInt32 + 1
	e.topGeneration = max(e.topGeneration, next)
	return next
}

// validPhase reports whether the members fit the phase, which the commands rely on.
func (g *KafkaGroup) validPhase() bool {
	if !g.IsLed() {
		return g.Led == Led{}
	}
	if g.Led.Phase == LedJoining {
		return !slices.ContainsFunc(g.Members, func(m KafkaMember) bool { return m.Joining && len(m.Protocols) == 0 })
	}
	isOutside := func(m KafkaMember) bool {
		_, offered := m.Offer(g.Led.Protocol)
		return m.Joining || !offered
	}
	return (g.Led.Phase == LedSyncing || g.Led.Phase == LedStable) && g.member(g.Led.Leader) >= 0 && !slices.ContainsFunc(g.Members, isOutside)
}
