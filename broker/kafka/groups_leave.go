package kafka

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

// leaveGroup answers once the catalog has removed the members, so that a script may then reset the group's offsets.
func (h *handlers) leaveGroup(q *kmsg.LeaveGroupRequest, a *kmsg.LeaveGroupResponse) {
	if q.Version < 3 {
		a.ErrorCode = groupCodeOf(h.leave(h.caller(q.Group, parseMemberID(q.MemberID))))
		return
	}
	catchUp := h.caller(q.Group, memberID{}).catchUp // once for all members of the request
	for _, named := range q.Members {
		id := parseMemberID(named.MemberID)
		c := h.caller(q.Group, id)
		c.catchUp = catchUp
		var err error
		if id == (memberID{}) {
			err = h.leaveAsTool(c, named)
		} else {
			err = h.leave(c)
		}
		code := groupCodeOf(err)
		if code == notCoordinator || code == invalidGroupID || code == groupAuthorizationFailed { // clients expect only a member's own faults on the member
			a.ErrorCode = code
			a.Members = nil
			return
		}
		a.Members = append(a.Members, kmsg.LeaveGroupResponseMember{MemberID: named.MemberID, InstanceID: named.InstanceID, ErrorCode: code})
	}
}

// leaveAsTool needs the right to the group, whereas a member may always leave.
func (h *handlers) leaveAsTool(c *caller, named kmsg.LeaveGroupRequestMember) error {
	if err := checkGroupID(c.ref.Group); err != nil {
		return err
	}
	if err := h.checkSurelyMayUse(c); err != nil {
		return err
	}
	h.aimAsTool(c, named)
	return h.leave(c)
}

// aimAsTool points c at a member that a tool names by its instance id, or by the id that DescribeGroups shows. Neither has
// the nonce. Streams' reset tool does that, because Streams stays in its group when it closes.
//
// A tool may remove its own user's members. With the permission to lead a group it may remove all, because it could
// starve them anyway.
func (h *handlers) aimAsTool(c *caller, named kmsg.LeaveGroupRequestMember) {
	c.anyNonce = true
	c.ref.ID = named.MemberID
	byInstance := named.MemberID == "" && named.InstanceID != nil
	if byInstance {
		c.ref.ID = staticID(h.client.User(), *named.InstanceID)
	}
	if !h.client.May(catalog.Write, catalog.GroupResource(c.ref.Group)) || c.catchUp() != nil { // findNow returns that error
		return
	}
	view := h.client.Directory().View()
	g := ledGroup(view, c.ref)
	if g == nil {
		return
	}
	c.anyUser = true
	if _, isOwn := view.KafkaMember(c.ref); byInstance && !isOwn && *named.InstanceID != "" {
		if at := slices.IndexFunc(g.Members, func(m catalog.KafkaMember) bool { return m.InstanceID == *named.InstanceID }); at >= 0 {
			c.ref.ID = g.Members[at].ID
		}
	}
}

func (h *handlers) leave(c *caller) error {
	_, m, err := c.findNow()
	if err == nil {
		err = c.leave(m)
	}
	if errors.Is(err, catalog.ErrStaleVersion) { // a join has overtaken it
		return errOutOfContact // for its code, notCoordinator, at which the client may try again
	}
	return err
}
