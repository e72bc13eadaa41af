package kafka

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

// ledTextBytesMax holds any instance id that Kafka's clients accept, because a leader's assignor may read it.
const ledTextBytesMax = 255

// needsLeader reports whether a client leads the group, or will after this join.
func (h *handlers) needsLeader(view *catalog.State, j *joining, id memberID) bool {
	consumer := catalog.KafkaConsumer{ID: id.id, Topics: j.offer.topics, CustomAssignors: j.offer.custom, PreferredCustom: j.offer.preferredCustom}
	return j.offer.protocolType != catalog.ConsumerType || view.KafkaNeedsLeader(h.client.VHost(), j.group, &consumer)
}

// checkNewcomer refuses a member that may not use its group, or does not fit a led one, before it gets an id, as Kafka does. It tries the join on
// this node's view, and catches up before it believes a refusal.
func (h *handlers) checkNewcomer(j *joining, id memberID) error {
	try := func() error {
		view := h.client.Directory().View()
		if !h.needsLeader(view, j, id) {
			return h.checkMayJoinAlone(j)
		}
		command, err := h.ledJoinCommand(view, j, id)
		if err != nil {
			return err
		}
		_, result, _ := view.Do(catalog.Command{Body: command})
		return result.Err()
	}
	if try() == nil {
		return nil
	}
	if err := h.client.CatchUp(); err != nil {
		return err
	}
	return try()
}

// checkMayJoinAlone checks a member of a group that the catalog assigns.
//
// One that prefers a custom assignor must be able to wait under a known one until its group is led, and needs a leader's
// permission already. So a deploy that lacks it fails at its first instance, and not at the handover, when no old instance is left.
func (h *handlers) checkMayJoinAlone(j *joining) error {
	if j.offer.preferredCustom == 0 {
		return h.checkMayUse(j.group)
	}
	return cmp.Or(h.checkMayLead(j.group), j.unassignable)
}

// joinLed waits until all members have joined. The metadata's leader bounds that wait, by removing those that don't.
func (h *handlers) joinLed(c *caller, j *joining, id memberID, a *kmsg.JoinGroupResponse) error {
	command, err := h.ledJoinCommand(h.client.Directory().View(), j, id)
	if err == nil {
		err = c.checkNotEnding()
	}
	if err == nil {
		err = c.propose(command)
	}
	if err != nil {
		c.leaveIfRefused(err)
		return err
	}
	g, m, err := h.awaitLed(c, func(_ *catalog.KafkaGroup, m *catalog.KafkaMember) bool { return !m.Joining })
	if err != nil {
		if j.isAnonymous() { // its client can't come back under this id
			c.leaveNow()
		} else {
			c.leaveIfRefused(err)
		}
		return err
	}
	answerJoin(g, m, a)
	return nil
}

// ledJoinCommand checks the member's permissions and its site.
func (h *handlers) ledJoinCommand(view *catalog.State, j *joining, id memberID) (*catalog.JoinLedGroup, error) {
	if err := cmp.Or(h.checkMayLead(j.group), h.checkSite(view, j.offer.protocolType)); err != nil {
		return nil, err
	}
	join, err := h.joinCommand(view, j, id, j.offer.topics)
	if err != nil {
		return nil, err
	}
	join.Consumer.Assignor = j.offer.protocols[0].Name
	join.Consumer.InstanceID = cutText(j.instance(), ledTextBytesMax)
	join.Consumer.ClientID = cutText(j.clientID, ledTextBytesMax)
	return &catalog.JoinLedGroup{Join: *join, Type: j.offer.protocolType, Protocols: j.offer.protocols}, nil
}

// answerJoin describes the last generation whose joins have ended.
//
// The next rebalance may have begun by the time that this node sees it. The member still gets this answer, and hears of
// that rebalance in its SyncGroup, because some clients end at errRebalancing in a join. A leader's list may then lack
// members, but the catalog refuses the assignment that comes of it.
func answerJoin(g *catalog.KafkaGroup, m *catalog.KafkaMember, a *kmsg.JoinGroupResponse) {
	a.Generation = m.LedGeneration
	a.ProtocolType = new(g.Led.Type)
	a.Protocol = new(g.Led.Protocol)
	a.MemberID = ledMemberID(m)
	a.LeaderID = g.Led.Leader
	for i := range g.Members {
		other := &g.Members[i]
		if other.ID == g.Led.Leader {
			a.LeaderID = ledMemberID(other)
		}
		if m.ID != g.Led.Leader || other.LedGeneration != m.LedGeneration {
			continue
		}
		if metadata, offered := other.Offer(g.Led.Protocol); offered {
			listed := kmsg.JoinGroupResponseMember{MemberID: ledMemberID(other), ProtocolMetadata: metadata}
			if other.InstanceID != "" {
				listed.InstanceID = new(other.InstanceID)
			}
			a.Members = append(a.Members, listed)
		}
	}
}
