package kafka

import (
	"bytes"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

// syncBytesMax bounds a SyncGroup request. That of Kafka Streams grows with its tasks times its threads.
const syncBytesMax = 2 << 20

var (
	errSyncTooLarge  = refuse(groupMaxSizeReached, "the leader's SyncGroup request has more than %d bytes", syncBytesMax)
	errOtherProtocol = refuse(inconsistentGroupProtocol, "the SyncGroup request names another protocol than the group has")
)

// syncing is a SyncGroup request. It keeps no pointer into the request's bytes.
type syncing struct {
	group, memberID        string
	generation             int32
	protocolType, protocol string // empty unless the client has named them

	// assignments is the rest of the request. It stays encoded, because that bounds its memory by its size.
	assignments input
	isTooLarge  bool // then assignments was skipped
}

// readSync reads a request's body. Its errors are in in.err.
func readSync(in *input, version int16) *syncing {
	q := &syncing{group: in.text(), generation: in.int32(), memberID: in.text()}
	if version >= 3 {
		in.text() // the member id stands for the instance id
	}
	if version >= 5 {
		q.protocolType = in.text()
		q.protocol = in.text()
	}
	if q.isTooLarge = in.size > syncBytesMax; q.isTooLarge {
		in.skip(in.left)
		return q
	}
	q.assignments = *in.rest()
	q.assignments.body = bytes.Clone(q.assignments.body)
	in.release()
	in.err = q.eachAssignment(func(string, []byte) {})
	return q
}

func (q *syncing) memory() int {
	return len(q.group) + len(q.memberID) + len(q.protocolType) + len(q.protocol) + q.assignments.left
}

func (q *syncing) eachAssignment(use func(memberID string, assignment []byte)) error {
	in := q.assignments
	for count := in.length(); count > 0 && in.err == nil; count-- {
		use(in.text(), in.take(in.length()))
		in.skipTags()
	}
	in.skipTags()
	return in.err
}

// syncGroup returns the member's assignment.
func (h *handlers) syncGroup(q *syncing, a *kmsg.SyncGroupResponse) {
	a.MemberAssignment = []byte{}
	c := h.caller(q.group, parseMemberID(q.memberID))
	view, m, err := h.findPermitted(c, q.generation)
	switch {
	case err != nil:
	case ledGroup(view, c.ref) != nil:
		err = h.syncLed(c, view, m, q, a)
	case m.Joining || m.Generation != q.generation:
		err = errRebalancing
	default:
		assigned, _ := view.KafkaAssignment(c.ref, nil)
		a.ProtocolType = new(catalog.ConsumerType)
		a.Protocol = new(m.Assignor)
		a.MemberAssignment = encodeAssignment(assigned)
	}
	if a.ErrorCode = groupCodeOf(err); err == nil {
		h.config.NoteHeartbeat(c.ref, false)
	} else if a.ErrorCode == groupMaxSizeReached || a.ErrorCode == groupAuthorizationFailed {
		h.client.Warn(err, "group", shorten(q.group)) // the answer has only a code
	}
}

// syncLed stores the leader's assignment, or waits for it.
//
// A follower that waits gets its assignment even if this node first sees it when the next rebalance has begun. That one
// may follow at once, and Connect would take the tasks that a worker never heard of for lost, and pause them for minutes.
func (h *handlers) syncLed(c *caller, view *catalog.State, m *catalog.KafkaMember, q *syncing, a *kmsg.SyncGroupResponse) error {
	g := ledGroup(view, c.ref)
	if err := h.checkLed(view, g); err != nil {
		c.leaveIfRefused(err)
		return err
	}
	switch {
	case isOtherGeneration(m, q.generation):
		return errGeneration
	case g.Led.Phase == catalog.LedJoining, h.blocksOthers(view, c.ref, m):
		return errRebalancing
	case q.protocolType != "" && q.protocolType != g.Led.Type, q.protocol != "" && q.protocol != g.Led.Protocol:
		return errOtherProtocol
	case g.Led.Phase == catalog.LedSyncing && g.Led.Leader == m.ID:
		err := h.pacer.run(h.client.Waiter(), q.assignments.left, func() error { return c.assign(g, q) })
		if err != nil && !errors.Is(err, catalog.ErrStaleVersion) { // then the group's state tells what has happened
			return err
		}
	}
	g, m, err := h.awaitLed(c, func(g *catalog.KafkaGroup, _ *catalog.KafkaMember) bool {
		return g.Led.Phase != catalog.LedSyncing || g.Led.Generation != q.generation
	})
	switch {
	case err != nil:
		return err
	case g.Led.Generation != q.generation, !g.Led.Assigned, m.Joining:
		return errRebalancing
	}
	a.ProtocolType = new(g.Led.Type)
	a.Protocol = new(g.Led.Protocol)
	if m.Assignment != nil {
		a.MemberAssignment = m.Assignment
	}
	return nil
}

// assign proposes the assignments of the group's members. As on Kafka, the last one for a member counts.
func (c *caller) assign(g *catalog.KafkaGroup, q *syncing) error {
	if q.isTooLarge {
		return errSyncTooLarge
	}
	assignments := make([]catalog.LedAssignment, len(g.Members))
	index := make(map[string]int, len(g.Members))
	for i := range g.Members {
		assignments[i].ID = g.Members[i].ID
		index[g.Members[i].ID] = i
	}
	_ = q.eachAssignment(func(memberID string, assignment []byte) { // readSync has checked them
		if i, isMember := index[parseMemberID(memberID).id]; isMember {
			assignments[i].Bytes = assignment
		}
	})
	return c.propose(&catalog.AssignLedGroup{Leader: c.ref, Generation: q.generation, Assignments: assignments})
}
