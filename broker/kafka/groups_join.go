package kafka

import (
	"cmp"
	"errors"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
)

// On Kafka, all members join together, and one of them computes the assignment. Here the catalog,
// which is the cluster's replicated metadata, assigns the partitions, and each member joins alone.
// A member holds a partition from the join that gives it until the join that gives it up. This is
// how a newcomer b gets partition 1 from an eager member a:
//
//	b: JoinGroup     enter         the catalog chooses b for partition 1, but a holds it
//	                 awaitOthers
//	a: Heartbeat       ┆           a is told to join again
//	a: JoinGroup       ┆           a's own enter gives partition 1 up
//	b:               assign        b holds partition 1, and its JoinGroup is answered
//	b: SyncGroup                   b learns what it holds
//
// The wait only saves time. If it ends too early, the join succeeds without that partition, and a
// heartbeat asks b for another join once the partition is free.

const (
	// These are Kafka's defaults for group.min.session.timeout.ms and group.max.session.timeout.ms.
	sessionTimeoutMin = 6 * time.Second
	sessionTimeoutMax = 30 * time.Minute
	// joinWaitMax is longer than the clients' heartbeat intervals, so the other members usually stop within it.
	joinWaitMax = 5 * time.Second
	// memberTextBytesMax bounds how much of a client's names the catalog keeps.
	memberTextBytesMax = 100
	// groupLeader is no member's id, so no client computes an assignment.
	groupLeader = "millrace"
)

var errSessionTimeout = refuse(invalidSessionTimeout, "session.timeout.ms must be between %d and %d", sessionTimeoutMin.Milliseconds(), sessionTimeoutMax.Milliseconds())

// joining is a JoinGroup request. It keeps no pointer into the request's bytes.
type joining struct {
	group, memberID string
	instanceID      *string
	asksForID       bool // the client can take memberIDRequired
	clientID        string

	sessionMS, rebalanceMS int32
	subscription           subscription
	invalid                error
}

func newJoining(q *kmsg.JoinGroupRequest, clientID string) *joining {
	j := &joining{
		group: q.Group, memberID: q.MemberID, instanceID: q.InstanceID, asksForID: q.Version >= 4, clientID: clientID,
		sessionMS:   q.SessionTimeoutMillis,
		rebalanceMS: max(q.RebalanceTimeoutMillis, q.SessionTimeoutMillis), // a member hears of a rebalance only in a heartbeat
	}
	j.subscription, j.invalid = readSubscription(q.ProtocolType, q.Protocols)
	if session := j.session(); session < sessionTimeoutMin || session > sessionTimeoutMax {
		j.invalid = errSessionTimeout
	}
	j.invalid = cmp.Or(checkGroupID(q.Group), j.invalid)
	return j
}

func (j *joining) session() time.Duration { return time.Duration(j.sessionMS) * time.Millisecond }

// isAnonymous reports whether the request has neither a member id nor a static member's instance
// id. If its client tried again, nothing would tie the two requests to one member.
func (j *joining) isAnonymous() bool { return j.memberID == "" && j.instanceID == nil }

// joinGroup fills in the answer. It returns errSendAway if the connection must end after that.
func (h *handlers) joinGroup(j *joining, a *kmsg.JoinGroupResponse) (afterwards error) {
	a.Generation = -1
	a.Protocol = new("")
	a.MemberID = j.memberID
	id := parseMemberID(j.memberID)
	if j.memberID == "" {
		id = newMemberID(h.client.Login().Identity().Name, j)
	}
	if j.invalid == nil && j.isAnonymous() && j.asksForID {
		// A client that abandons a join repeats it with this id, so it leaves no member behind that holds partitions.
		a.ErrorCode = memberIDRequired
		a.MemberID = id.String()
		return nil
	}
	m, err := h.join(j, id)
	switch {
	case err == nil:
		a.Generation = m.Generation
		a.ProtocolType = new(consumerProtocol)
		a.Protocol = new(m.Assignor)
		a.LeaderID = groupLeader
		a.MemberID = memberID{id: m.ID, nonce: m.Nonce}.String()
	case errors.Is(err, catalog.ErrUnsafe): // the topic has moved to another site, which takes a new connection
		afterwards = errSendAway
	}
	a.ErrorCode = groupCodeOf(err)
	if afterwards != nil || isWorthLogging(a.ErrorCode) {
		h.client.Warn(err, "group", shorten(j.group), "client", shorten(j.clientID)) // the answer has only a code
	}
	return afterwards
}

func isWorthLogging(code int16) bool {
	switch code {
	case 0, unknownMemberID, rebalanceInProgress, notCoordinator:
		return false
	}
	return true
}

// join takes three steps. The member gives up partitions, waits a moment for others to do so, and gets its own.
//
// The wait takes at most half of the session timeout, because the join does not renew the session
// while it waits.
//
// A member outlives its connection, so a join that fails must decide whether the member stays. It
// stays if its client will join again under the same id, because a removed member loses its
// partitions and its positions in them. Otherwise it would only keep partitions from the others:
//
//	enter fails for the moment (notCoordinator)     it stays, and the client tries again
//	enter is refused, as for a permission           it is removed
//	the connection ends during the wait             it stays, unless the request is anonymous
//
// If a removal fails, or the client does not come back, the session timeout removes the member.
func (h *handlers) join(j *joining, id memberID) (*catalog.KafkaMember, error) {
	c := h.caller(j.group, id)
	switch {
	case j.invalid != nil:
		return nil, j.invalid
	case id == memberID{}:
		return nil, errUnknownMember
	}
	if err := c.catchUp(); err != nil { // for a topic or a permission that was just made
		return nil, err
	}
	atJoin := h.client.Directory().View() // withheld compares the topics with this view
	if err := h.enter(c, j, id); err != nil {
		isFinal := groupCodeOf(err) != notCoordinator
		if m, missing := c.findIn(h.client.Directory().View()); missing == nil && isFinal {
			_ = c.leave(m)
		}
		return nil, err
	}
	m, err := c.findIn(h.client.Directory().View())
	if err != nil {
		return nil, err
	}
	if err := h.awaitOthers(c.ref, min(joinWaitMax, j.session()/2)); err != nil {
		if j.isAnonymous() {
			_ = c.leave(m)
		}
		return nil, err
	}
	return m, c.propose(&catalog.AssignKafkaMember{Member: c.ref, Generation: m.Generation, Withheld: h.withheld(j.subscription, atJoin)})
}

// enter checks the member's permissions, and proposes the first half of the join.
//
// It proposes nothing once the connection is ending. The client may have joined through another
// connection by then, and this older request would take the partitions of that join away again.
func (h *handlers) enter(c *caller, j *joining, id memberID) error {
	view := h.client.Directory().View()
	if name := h.firstUnreadable(view, j.subscription.topics); name != "" {
		return refuse(groupAuthorizationFailed, "the user lacks the read permission for %q, to which the consumer subscribes", name)
	}
	user := h.client.Login().Identity()
	command := &catalog.JoinKafkaGroup{
		VHost: c.ref.VHost, Group: j.group, New: id.isNew, Owned: j.subscription.owned,
		Consumer: catalog.KafkaConsumer{
			ID: id.id, Nonce: id.nonce, User: user.Name, ByToken: user.ByToken(),
			Topics: j.subscription.topics, Assignor: j.subscription.assignor, SessionMS: j.sessionMS, RebalanceMS: j.rebalanceMS,
			InstanceID: memberText(*cmp.Or(j.instanceID, new(""))), ClientID: memberText(j.clientID),
			Host: h.client.Conn().Peer.Addr().String(), Node: h.client.Config().NodeName,
		},
	}
	if left, limited := h.client.Quota().ChannelsLeft(view); limited {
		command.UserMax = new(int(left))
	}
	if refused := command.CheckShare(view); refused != nil {
		return refused
	}
	select {
	case <-h.client.Waiter().Stopping:
		return wait.ErrClosed
	default:
		return c.propose(command)
	}
}

func memberText(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), memberTextBytesMax)], "")
}

// firstUnreadable returns a partition of the topics that the user may not read, or "". A missing topic counts if the
// user could not see it, so that the answer does not tell whether it exists.
func (h *handlers) firstUnreadable(view *catalog.State, topics []string) string {
	for _, topic := range topics {
		streams := view.KafkaTopic(h.client.VHost(), topic).Streams
		if len(streams) == 0 && !h.topics.maySee(topic) {
			return topic
		}
		for _, stream := range streams {
			if !h.client.May(catalog.Read, stream) {
				return stream
			}
		}
	}
	return ""
}

// awaitOthers waits until the other members have given up the partitions that are meant for this
// one. That spares it a second join, which an eager client pays for with a pause of all its
// partitions. Reaching the limit is not an error.
func (h *handlers) awaitOthers(member catalog.KafkaMemberRef, limit time.Duration) error {
	directory := h.client.Directory()
	changed := make(chan struct{}, 1)
	defer directory.Subscribe(func([]catalog.Change) { wait.Signal(changed) })()
	timeout := time.After(limit)
	for directory.View().KafkaJoinMayWait(member) {
		select {
		case <-changed:
		case <-timeout:
			return nil
		case <-h.client.Waiter().Stopping:
			return wait.ErrClosed
		}
	}
	return nil
}

// syncGroup returns the catalog's assignment.
func (h *handlers) syncGroup(q *kmsg.SyncGroupRequest, a *kmsg.SyncGroupResponse) {
	a.MemberAssignment = []byte{}
	c := h.caller(q.Group, parseMemberID(q.MemberID))
	view, m, err := c.findAfterJoin(q.Generation)
	if err == nil && (m.Joining || m.Generation != q.Generation) {
		err = errRebalancing
	}
	if a.ErrorCode = groupCodeOf(err); err != nil {
		return
	}
	assigned, _ := view.KafkaAssignment(c.ref, nil)
	a.ProtocolType = new(consumerProtocol)
	a.Protocol = new(m.Assignor)
	a.MemberAssignment = encodeAssignment(assigned)
	h.config.NoteHeartbeat(c.ref, false)
}
