package kafka

import (
	"github.com/millrace/millrace/cluster/catalog"
)

// A group belongs to the users whose permissions name it, and not to whoever has used it first. So a rotated login can
// join beside the old one, and a consumer can continue at the offsets that MirrorMaker has stored for it.
//
//	reading its offsets, describing it, leaving it      read on the partitions, at most
//	joins, heartbeats, commits and deletions            a match of the groups pattern, or write on amq.group.ID
//	a member's calls in a group that a client leads     write on amq.group.ID
//
// No answer to those calls has a place for a message, so a refusal goes to the node's status.

// mayUseGroup reports whether the user may join a group, and change its offsets.
func (h *handlers) mayUseGroup(group string) bool {
	return h.client.Login().Identity().MayUseGroup(h.client.Directory().View(), h.client.VHost(), group)
}

// checkMayUse demands the right to join a group, or to change its offsets.
func (h *handlers) checkMayUse(group string) error {
	if h.mayUseGroup(group) {
		return nil
	}
	reportRefusedGroup(h.client, group, false)
	return refuse(groupAuthorizationFailed, "the user's groups pattern does not match %q, and it lacks the write permission for %q",
		group, catalog.GroupResource(group))
}

// checkMayLead demands the permission of every member of a led group, because any may become its leader. A leader
// can starve the others, and Connect's workers forward passwords to it.
func (h *handlers) checkMayLead(group string) error {
	if name := catalog.GroupResource(group); !h.client.May(catalog.Write, name) {
		reportRefusedGroup(h.client, group, true)
		return refuse(groupAuthorizationFailed, "the user lacks the write permission for %q, which a group needs if a client assigns its work", name)
	}
	return nil
}

// checkSurelyMayUse catches up before it refuses, because the permission may be new, and clients take a refusal as final.
func (h *handlers) checkSurelyMayUse(c *caller) error {
	if h.mayUseGroup(c.ref.Group) {
		return nil
	}
	if err := c.catchUp(); err != nil {
		return err
	}
	return h.checkMayUse(c.ref.Group)
}

// findPermitted is findAfterJoin for a user that may use the group. It removes a member that has lost that right, so that
// the others get its partitions at once.
func (h *handlers) findPermitted(c *caller, generation int32) (*catalog.State, *catalog.KafkaMember, error) {
	view, m, err := c.findAfterJoin(generation)
	if view == nil || h.mayUseGroup(c.ref.Group) {
		return view, m, err
	}
	check := h.checkMayUse
	if ledGroup(view, c.ref) != nil {
		check = h.checkMayLead // it names the right that would help
	}
	if refused := check(c.ref.Group); refused != nil {
		c.leaveNow()
		return nil, nil, refused
	}
	return view, m, err
}
