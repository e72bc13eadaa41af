package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

func (h *handlers) heartbeat(q *kmsg.HeartbeatRequest, a *kmsg.HeartbeatResponse) {
	err := h.checkHeartbeat(q)
	if a.ErrorCode = codeOf(err, coordinatorNotAvailable); a.ErrorCode == groupAuthorizationFailed {
		h.client.Warn(err, "group", shorten(q.Group)) // the answer has only a code
	}
}

// isOutOfContact reports whether this node can neither pass a heartbeat on nor hear of a rebalance. It stops delivering
// to stream consumers after the same time.
func (h *handlers) isOutOfContact() bool {
	return h.client.Directory().Contact() > h.client.Config().GroupPatience/2
}

// checkHeartbeat answers from this node's view of the catalog, which keeps the groups.
//
// Unlike on Kafka, a rebalance does not involve the whole group. Each member has the generation of
// its own last join, and is told to join again if it is not settled: its join is unfinished, or it
// must give up a partition, or it can get another one. keepAlive has one more case, for a member
// that has lost a permission.
//
// The catalog raises the generation when a join begins, but the client learns it only from that
// join's answer. So while the member is joining, an older generation is no fault. The heartbeat
// renews the session and gets errRebalancing, whereas errGeneration would tell the client that it
// has lost its partitions.
func (h *handlers) checkHeartbeat(q *kmsg.HeartbeatRequest) error {
	if h.isOutOfContact() {
		return errOutOfContact
	}
	c := h.caller(q.Group, parseMemberID(q.MemberID))
	view, m, err := h.findPermitted(c, q.Generation)
	switch {
	case err != nil:
		return err
	case ledGroup(view, c.ref) != nil:
		return h.checkLedHeartbeat(c, view, m, q.Generation)
	case m.Generation != q.Generation && !m.Joining:
		return errGeneration
	case !h.keepAlive(view, c.ref, m):
		return errRebalancing
	}
	return nil
}

// keepAlive renews a member's session, and reports whether the member may go on without a join.
//
// The metadata's leader keeps two timers for a member, and NoteHeartbeat feeds both. The session
// timeout runs from the last heartbeat. The rebalance timeout, which is often minutes, runs from
// the first heartbeat that was told to join. In a led group it runs from the rebalance's start.
//
// A member that has lost a read permission gets no records from a partition that it still holds. If
// another member could read that partition, this one must go. So it is told to join, and that join
// is refused and removes it. Its session is not renewed either, so that a client which does not
// join is removed at the session timeout already.
func (h *handlers) keepAlive(view *catalog.State, ref catalog.KafkaMemberRef, m *catalog.KafkaMember) (settled bool) {
	if h.blocksOthers(view, ref, m) {
		return false
	}
	settled = h.isSettled(view, ref, m)
	h.config.NoteHeartbeat(ref, !settled)
	return settled
}

func (h *handlers) blocksOthers(view *catalog.State, ref catalog.KafkaMemberRef, m *catalog.KafkaMember) bool {
	name := h.resolveStored(view, m.Topics, "").unreadable
	return name != "" && mayBlockOthers(view, ref, m, name)
}

// mayBlockOthers reports whether a member that may not read a stream shares its group with one that perhaps may.
// Otherwise a rebalance would gain nothing. It would only stop the applications that outlast a refused Fetch, but
// not a refused join.
//
// Only another Kafka member of the same user surely lacks the permission too, and only if neither
// has logged in with a token, because two tokens of one user may grant different permissions.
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
