package kafka

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

func (h *handlers) heartbeat(q *kmsg.HeartbeatRequest, a *kmsg.HeartbeatResponse) {
	a.ErrorCode = codeOf(h.checkHeartbeat(q), coordinatorNotAvailable)
}

func (h *handlers) checkHeartbeat(q *kmsg.HeartbeatRequest) error {
	// Without contact, this node can neither pass the heartbeat on nor hear of a rebalance. It stops delivering to
	// stream consumers after the same time.
	if h.client.Directory().Contact() > h.client.Config().GroupPatience/2 {
		return errOutOfContact
	}
	c := h.caller(q.Group, parseMemberID(q.MemberID))
	view, m, err := c.findAfterJoin(q.Generation)
	switch {
	case err != nil:
		return err
	case m.Generation != q.Generation && !m.Joining:
		return errGeneration
	case !h.keepAlive(view, c.ref, m):
		return errRebalancing
	}
	return nil
}

// keepAlive renews a member's session, and reports whether the member may go on without a join.
func (h *handlers) keepAlive(view *catalog.State, ref catalog.KafkaMemberRef, m *catalog.KafkaMember) (settled bool) {
	if name := h.firstUnreadable(view, m.Topics); name != "" && mayBlockOthers(view, ref, m, name) {
		return false // its join will be refused; if it makes none, its session ends
	}
	settled = h.isSettled(view, ref, m)
	h.config.NoteHeartbeat(ref, !settled)
	return settled
}

// mayBlockOthers reports whether a member that may not read a stream shares its group with one that perhaps may.
// Otherwise a rebalance would gain nothing. It would only stop the applications that outlast a refused Fetch, but
// not a refused join.
func mayBlockOthers(view *catalog.State, ref catalog.KafkaMemberRef, m *catalog.KafkaMember, stream string) bool {
	if g, ok := view.Group(ref.VHost, stream, ref.Group); ok && slices.ContainsFunc(g.Members, func(e catalog.Member) bool { return !e.Kafka }) {
		return true
	}
	g, _ := view.KafkaGroup(ref.VHost, ref.Group)
	return slices.ContainsFunc(g.Members, func(other catalog.KafkaMember) bool {
		sameRights := other.User == m.User && !other.ByToken && !m.ByToken
		return other.ID != m.ID && !sameRights
	})
}

// leaveGroup answers once the catalog has removed the members, so that a script may then reset the group's offsets.
func (h *handlers) leaveGroup(q *kmsg.LeaveGroupRequest, a *kmsg.LeaveGroupResponse) {
	if q.Version < 3 {
		a.ErrorCode = groupCodeOf(h.leave(h.caller(q.Group, parseMemberID(q.MemberID))))
		return
	}
	catchUp := h.caller(q.Group, memberID{}).catchUp
	for _, named := range q.Members {
		c := h.caller(q.Group, parseMemberID(named.MemberID))
		c.catchUp = catchUp
		if named.MemberID == "" && named.InstanceID != nil { // a tool removes a static member, whichever process has its id
			c.ref.ID = staticID(h.client.Login().Identity().Name, *named.InstanceID)
			c.anyNonce = true
		}
		code := groupCodeOf(h.leave(c))
		if code == notCoordinator || code == invalidGroupID { // clients expect only a member's own faults on the member
			a.ErrorCode = code
			a.Members = nil
			return
		}
		a.Members = append(a.Members, kmsg.LeaveGroupResponseMember{MemberID: named.MemberID, InstanceID: named.InstanceID, ErrorCode: code})
	}
}

func (h *handlers) leave(c *caller) error {
	_, m, err := c.findNow()
	if err == nil {
		err = c.leave(m)
	}
	if errors.Is(err, catalog.ErrStaleVersion) { // a join has overtaken it; the client may try again
		return errOutOfContact
	}
	return err
}
