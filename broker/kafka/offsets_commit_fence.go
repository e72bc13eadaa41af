package kafka

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

// renewEvery bounds how often a connection's commits count as a heartbeat, which costs a walk of the member's partitions.
// A request that waits for a led group counts as often.
const renewEvery = time.Second

// committer decides which offsets of a commit are stored:
//
//	                                  the partition has members     it has none
//	a member that holds it            stored
//	another living member             dropped, with code 0          stored
//	no member id                      errUnknownMember              stored
//	an unknown or replaced member     refused                       refused
//
// A removed member may have dropped its id, as franz-go does. Its generation still shows that it is no tool, and its
// position may be void. Generations begin at 1, so 0 is a tool that has left the field unset.
//
// Many applications commit every partition that they ever held. An error would make them join again for ever. For the
// same reason, a living member's commit of a deleted partition is dropped too.
//
// Kafka fences commits by the group's generation. Here each member joins alone, so a generation
// does not tell who has a partition, and an old one is not refused. It only shows whether this node
// must catch up with the client's last join. The node stores only the holder's commit. A member holds
// a partition from the join that assigns it until the join that gives it up. In a handover:
//
//	                                                  a's commit     b's commit
//	the catalog has chosen b, but a still holds it    stored         dropped
//	a has given it up in a join                       dropped        dropped
//	b has got it in a join                            dropped        stored
//
// So a can commit its last work, and b can't overwrite it with a position from an earlier time
// when it had the partition.
//
// The consumer protocol has the same rule, with heartbeats in place of joins. Its commits need an epoch that the member has
// had; see also fencedMember. Its clients keep their ids outside a group, and then send the epoch −1. That counts as no id.
//
// In a led group, only the leader knows who holds a partition, and Kafka's rule applies; see checkLedCommit.
type committer struct {
	*caller
	isMember   bool // the request has a member id or a generation
	generation int32
	fenced     *fencedMember // nil unless the member is that
	err        error         // refuses the whole request
}

func (h *handlers) committer(q *kmsg.OffsetCommitRequest) committer {
	id := parseMemberID(q.MemberID)
	c := committer{caller: h.caller(q.Group, id), isMember: q.MemberID != "" || q.Generation > 0, generation: q.Generation, err: checkGroupID(q.Group)}
	if q.MemberID != "" && id == (memberID{}) {
		c.caller = h.consumerCaller(q.Group, q.MemberID, q.Generation)
		if h.fenced.is(c.caller) {
			c.fenced = new(h.fenced)
		}
		c.isMember = q.Generation >= 0 || c.fenced != nil
	}
	switch {
	case c.err != nil:
	case c.isMember:
		c.err = h.checkCommittingMember(c)
	default:
		c.err = h.checkSurelyMayUse(c.caller)
	}
	if c.err != nil && groupCodeOf(c.err) == groupAuthorizationFailed {
		h.client.Warn(c.err, "group", q.Group) // the answer has only a code
	}
	return c
}

func (h *handlers) checkCommittingMember(c committer) error {
	view, m, err := h.findPermitted(c.caller, c.generation)
	if err == nil && ledGeneration(view, c.ref) != 0 {
		if ledGroup(view, c.ref).Led.Phase == catalog.LedSyncing { // the member may have its assignment from another node
			view, m, err = c.findNow()
		}
		err = cmp.Or(err, h.checkMayLead(c.ref.Group))
	}
	if err == nil {
		err = c.checkLedCommit(view)
	}
	if err == nil && !c.choseID && time.Since(h.renewed) >= renewEvery { // as on Kafka; KafkaJS sends no heartbeat during a batch
		h.renewed = time.Now()
		h.keepAlive(view, c.ref, m)
	}
	return err
}

// checkLedCommit takes a member's commits from its assignment until the end of the next rebalance's joins. So it can
// commit its last work when it hears of that rebalance, and a member that has missed one can't overwrite its successor's.
//
// A fence by partitions would be wrong here, because a cooperative member commits a partition after the assignment that
// has taken it away. After a handover, the catalog's rule holds until the group's first generation.
func (c committer) checkLedCommit(view *catalog.State) error {
	switch generation := ledGeneration(view, c.ref); {
	case generation == 0:
		return nil
	case generation != c.generation:
		return errGeneration
	case ledGroup(view, c.ref).Led.Phase == catalog.LedSyncing:
		return errRebalancing
	}
	return nil
}

// ledGeneration returns the present generation of a member's group, or 0 if that is not led or has had none.
func ledGeneration(view *catalog.State, ref catalog.KafkaMemberRef) int32 {
	if g := ledGroup(view, ref); g != nil {
		return g.Led.Generation
	}
	return 0
}

// mayStore applies the first table to one partition. False without an error means "dropped".
//
// Call it after the partition's leader is found, and again for each further attempt. A restore or a
// recovery starts a new timeline, in which the client's position may mean other records. Storing
// that position there would make the group skip them. The catalog removes the partition's holder in
// the very command that starts the timeline. So if a view from after the leader was found still
// shows the member as the holder, the member has read that leader's timeline. An earlier check could
// pass just before that command, and the store would then reach the new timeline's leader.
func (c committer) mayStore(at topicPartition, stream *catalog.Stream) (bool, error) {
	hasMembers := func() bool { // of either protocol; each call takes the newest view
		_, exists := c.client.Directory().View().Group(stream.VHost, stream.Name, c.ref.Group)
		return exists
	}
	if c.isMember {
		view := c.client.Directory().View()
		m, err := c.findIn(view)
		if err == nil {
			err = c.checkLedCommit(view)
		}
		if err != nil || c.fenced != nil && c.fenced.mayBeVoid(view, stream.VHost, stream.Name) {
			return false, err
		}
		holds := m.Held.Has(at.topic, at.partition) || ledGeneration(view, c.ref) != 0 && isReadByLedGroup(view, stream, c.ref.Group)
		return holds || !hasMembers(), nil
	}
	isRunning := func() bool {
		return hasMembers() || hasOtherThanConsumers(c.client.Directory().View(), c.ref.VHost, c.ref.Group)
	}
	if !isRunning() {
		return true, nil
	}
	if err := c.catchUp(); err != nil { // its last member may just have left
		return false, err
	}
	if isRunning() {
		return false, errUnknownMember
	}
	return true, nil
}

func isReadByLedGroup(view *catalog.State, stream *catalog.Stream, group string) bool {
	g, exists := view.Group(stream.VHost, stream.Name, group)
	return exists && slices.ContainsFunc(g.Members, func(m catalog.Member) bool { return m.IsLedGroup() })
}
