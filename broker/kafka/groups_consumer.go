package kafka

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

// In Kafka's consumer protocol (KIP-848), one call replaces JoinGroup, SyncGroup and Heartbeat. The client chooses its
// member id, and leaves out the fields that have not changed since its last request. catalog.ReconcileKafkaMember shows
// how a partition moves.
//
// Most heartbeats are answered from this node's view. No node knows what the client has heard, so each answer has the
// whole assignment.

// The epochs that a client sends in place of its own.
const (
	joinEpoch  = 0
	leaveEpoch = -1
	pauseEpoch = -2 // a static member stops, and will return as another process
)

const (
	// heartbeatInterval is about how long a rebalance takes. librdkafka also makes it the request's timeout, so it
	// must leave time for a change of the metadata.
	heartbeatInterval = 2 * time.Second
	// heartbeatWaitMax lets a newcomer's heartbeat wait for the members whose heartbeats came just before it, and which
	// are still stopping. That spares it another interval, but delays the commits behind it.
	heartbeatWaitMax = 250 * time.Millisecond

	uniformAssignor = "uniform"
)

// errRepeatFields has the one code at which all clients try again, and then send every field.
var errRepeatFields = refuse(notCoordinator, "the member has missed an answer")

// consumerCaller returns the member with an id that its client has chosen, at one of its epochs.
//
// That id is all that a commit needs. So the catalog keeps only a hash of it, which also covers the user.
func (h *handlers) consumerCaller(group, chosenID string, epoch int32) *caller {
	user := h.client.Login().Identity()
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %t %s", user.Name, user.ByToken(), chosenID))
	c := h.caller(group, memberID{nonce: fmt.Sprintf("%.16x", sum)})
	c.choseID = true
	c.epoch = epoch
	return c
}

// consumerHeartbeat fills in the answer. It returns errSendAway if the connection must end after that.
//
// The answer has no member id, which tells the client to keep its own. librdkafka would read an id up to a zero byte,
// and so into the next field if the epoch is large.
func (h *handlers) consumerHeartbeat(q *kmsg.ConsumerGroupHeartbeatRequest, clientID string, a *kmsg.ConsumerGroupHeartbeatResponse) (afterwards error) {
	a.HeartbeatIntervalMillis = int32(heartbeatInterval.Milliseconds())
	c := h.consumerCaller(q.Group, q.MemberID, q.MemberEpoch)
	c.anyEpoch = q.MemberEpoch <= joinEpoch
	err := h.checkConsumerHeartbeat(c, q)
	switch {
	case err != nil:
	case q.MemberEpoch == joinEpoch:
		h.fenced.noteJoin(c, time.Duration(q.RebalanceTimeoutMillis)*time.Millisecond)
		err = h.joinConsumer(c, q, clientID, a)
	case q.MemberEpoch < 0:
		a.MemberEpoch = q.MemberEpoch
		err = c.leaveOrPause(q.MemberEpoch)
	default:
		err = h.renewConsumer(c, q, a)
	}
	a.ErrorCode = consumerCodeOf(err, q.MemberEpoch)
	a.ErrorMessage = messageOf(err)
	if a.ErrorCode == fencedMemberEpoch {
		h.fenced.note(c)
	}
	if errors.Is(err, catalog.ErrUnsafe) { // the other site takes a new connection
		afterwards = errSendAway
	}
	if afterwards != nil || isWorthLogging(a.ErrorCode) {
		h.client.Warn(err, "group", shorten(q.Group), "client", shorten(clientID))
	}
	return afterwards
}

// consumerCodeOf uses notCoordinator for all temporary errors, because most other codes end a consumer for good.
func consumerCodeOf(err error, epoch int32) int16 {
	switch code := groupCodeOf(err); {
	case code == unknownMemberID && epoch > 0: // @platformatic/kafka joins anew only at this one
		return fencedMemberEpoch
	case code == rebalanceInProgress:
		return notCoordinator
	case code == fencedInstanceID:
		return unreleasedInstanceID
	case code == inconsistentGroupProtocol:
		return groupIDNotFound
	default:
		return code
	}
}

func (h *handlers) checkConsumerHeartbeat(c *caller, q *kmsg.ConsumerGroupHeartbeatRequest) error {
	if err := checkConsumerFields(q); err != nil {
		return err
	}
	if h.isOutOfContact() {
		return errOutOfContact
	}
	if h.client.Directory().View().Agreed() >= catalog.Release011 {
		return nil
	}
	if err := c.catchUp(); err != nil { // another node may have announced the call
		return err
	}
	if err := h.client.Directory().View().CheckVersion(catalog.Release011); err != nil {
		return refuse(unsupportedVersion, "group.protocol=consumer: %v", err)
	}
	return nil
}

func checkConsumerFields(q *kmsg.ConsumerGroupHeartbeatRequest) error {
	joins := q.MemberEpoch == joinEpoch
	switch assignor := *cmp.Or(q.ServerAssignor, new(uniformAssignor)); {
	case checkGroupID(q.Group) != nil:
		return refuse(invalidRequest, "%v", errGroupID)
	case q.MemberID == "" || parseMemberID(q.MemberID) != memberID{}:
		return refuse(invalidRequest, "the member id is empty, or has the form of those that JoinGroup gives out")
	case q.InstanceID != nil && *q.InstanceID == "":
		return refuse(invalidRequest, "the instance id is empty")
	case q.MemberEpoch < pauseEpoch:
		return refuse(invalidRequest, "%d is no member epoch", q.MemberEpoch)
	case joins && (q.RebalanceTimeoutMillis < 0 || len(q.Topics) > 0):
		return refuse(invalidRequest, "a member that joins needs a rebalance timeout, and can't own partitions")
	case joins && q.SubscribedTopicNames == nil && q.SubscribedTopicRegex == nil:
		return refuse(invalidRequest, "a member that joins needs topics or a pattern")
	case assignor != uniformAssignor && assignor != "range":
		return refuse(unsupportedAssignor, "group.remote.assignor must be uniform or range, and not %.40q", assignor)
	}
	return nil
}

func (h *handlers) joinConsumer(c *caller, q *kmsg.ConsumerGroupHeartbeatRequest, clientID string, a *kmsg.ConsumerGroupHeartbeatResponse) error {
	if err := c.catchUp(); err != nil { // for a topic or a permission that was just made
		return err
	}
	if err := h.checkMayUse(q.Group); err != nil {
		return err
	}
	view := h.client.Directory().View()
	consumer := withFields(catalog.KafkaConsumer{Assignor: uniformAssignor}, q)
	wanted, err := h.resolveSubscription(view, consumer.Names, consumer.Pattern)
	if err = cmp.Or(err, wanted.check()); err != nil {
		return err
	}
	consumer.ID = newMemberID(h.client.User(), q.InstanceID, clientID, consumer.Assignor).id
	consumer.Nonce = c.nonce
	consumer.Topics = wanted.topics
	consumer.SessionMS = int32(h.config.SessionTimeout.Milliseconds())
	consumer.InstanceID = cutText(*cmp.Or(q.InstanceID, new("")), memberTextBytesMax)
	consumer.ClientID = cutText(clientID, memberTextBytesMax)
	command := &catalog.ReconcileKafkaMember{Takes: true, Withheld: h.withoutQuorum(view, wanted.topics)}
	command.Join = catalog.JoinKafkaGroup{Consumer: consumer, New: true}
	h.completeJoin(view, q.Group, &command.Join)
	return h.reconcile(c, view, command, a)
}

// withFields returns a consumer with the settings that a request has changed.
func withFields(consumer catalog.KafkaConsumer, q *kmsg.ConsumerGroupHeartbeatRequest) catalog.KafkaConsumer {
	if q.SubscribedTopicNames != nil {
		consumer.Names = sortedTopics(slices.Clone(q.SubscribedTopicNames))
	}
	if q.SubscribedTopicRegex != nil {
		consumer.Pattern = *q.SubscribedTopicRegex
	}
	if q.ServerAssignor != nil {
		consumer.Assignor = *q.ServerAssignor
	}
	if q.RebalanceTimeoutMillis >= 0 {
		consumer.RebalanceMS = q.RebalanceTimeoutMillis
	}
	return consumer
}

// renewConsumer answers a member's further heartbeats. It accepts an older epoch, because the client may have missed an
// answer. But it then needs the client's list. librdkafka would never send one for a partition that it has not heard of,
// so that partition would idle until the rebalance timeout.
func (h *handlers) renewConsumer(c *caller, q *kmsg.ConsumerGroupHeartbeatRequest, a *kmsg.ConsumerGroupHeartbeatResponse) error {
	view, m, err := h.findRenewed(c, q)
	switch {
	case err != nil:
		return err
	case q.MemberEpoch < m.AckedEpoch: // the request was delayed, and its list may lack a partition that is in use
		return errRepeatFields
	case q.MemberEpoch < m.Generation && q.Topics == nil:
		h.config.NoteHeartbeat(c.refTo(m), true)
		return errRepeatFields
	}
	consumer := withFields(m.KafkaConsumer, q)
	if consumer.Topics, err = h.wantedTopics(view, c.refTo(m), m, &consumer); err != nil {
		return err
	}
	command := &catalog.ReconcileKafkaMember{Epoch: m.Generation, AckedEpoch: q.MemberEpoch, Takes: true}
	command.Join = catalog.JoinKafkaGroup{Consumer: consumer, Owned: ownedPartitions(m, q)}
	// Finding the withheld partitions walks them all, so do that only for a change. They may cancel it, so ask again.
	if command.WouldChange(m) {
		command.Withheld = h.withoutQuorum(view, consumer.Topics)
	}
	if !command.WouldChange(m) {
		h.tell(c, view, m, consumer.Topics, a)
		return nil
	}
	h.completeJoin(view, q.Group, &command.Join)
	return h.reconcile(c, view, command, a)
}

// findRenewed finds the member in a view that is new enough for the request.
//
// If the client's list lacks an assigned partition, the client may have given that up through another node. An old view
// would then hand it back, although it has another holder by now.
func (h *handlers) findRenewed(c *caller, q *kmsg.ConsumerGroupHeartbeatRequest) (*catalog.State, *catalog.KafkaMember, error) {
	view, m, err := h.findPermitted(c, q.MemberEpoch)
	switch {
	case err != nil:
		return nil, nil, err
	case q.Topics != nil && !ownedPartitions(m, q).Covers(m.Assigned(m.Topics)):
		return c.findNow()
	case q.Topics != nil || !view.KafkaJoinMayWait(c.refTo(m)):
		return view, m, nil
	}
	if err := h.awaitOthers(c.refTo(m), heartbeatWaitMax); err != nil {
		return nil, nil, err
	}
	return h.findPermitted(c, q.MemberEpoch)
}

// ownedPartitions returns the partitions that the client may be reading, as far as they concern its member. Without a
// list, those are all that the member holds.
func ownedPartitions(m *catalog.KafkaMember, q *kmsg.ConsumerGroupHeartbeatRequest) catalog.KafkaPartitions {
	if q.Topics == nil {
		return m.Held
	}
	listed := map[[16]byte][]int32{}
	for _, t := range q.Topics {
		listed[t.TopicID] = append(listed[t.TopicID], t.Partitions...)
	}
	concerned := map[topicPartition]bool{}
	for _, r := range m.Roles() {
		concerned[topicPartition{topic: r.Topic, partition: r.Partition}] = true
	}
	owned := catalog.KafkaPartitions{}
	for _, topic := range m.Topics {
		partitions := slices.DeleteFunc(listed[topicID(topic)], func(p int32) bool {
			return !concerned[topicPartition{topic: topic, partition: p}] && !m.Held.Has(topic, p)
		})
		if slices.Sort(partitions); len(partitions) > 0 {
			owned[topic] = slices.Compact(partitions)
		}
	}
	return owned
}

// reconcile proposes a command, and fills in the answer.
//
// Other members' changes may take a partition away again before the answer has named it. The client would never hear of
// that one, and so never send a list that gives it up. So further commands free such partitions. They take none, so they end.
func (h *handlers) reconcile(c *caller, view *catalog.State, command *catalog.ReconcileKafkaMember, a *kmsg.ConsumerGroupHeartbeatResponse) error {
	if refused := command.Join.CheckShare(view); refused != nil {
		return refused
	}
	for {
		if err := c.changeUnlessEnding(catalog.KafkaMemberChange{Reconcile: command}); err != nil {
			return err
		}
		view = h.client.Directory().View()
		m, err := c.findIn(view)
		removedAtOnce := err != nil && command.Join.New
		overtaken := err == nil && !command.WasLastAppliedTo(m) // by another request of the member
		if removedAtOnce || overtaken {
			return errRepeatFields
		}
		if err != nil {
			return err
		}
		next := &catalog.ReconcileKafkaMember{Join: command.Join, Epoch: m.Generation, AckedEpoch: command.AckedEpoch}
		next.Join.New = false
		next.Join.Consumer.ID = m.ID
		if !next.WouldChange(m) {
			h.tell(c, view, m, command.Join.Consumer.Topics, a)
			return nil
		}
		command = next
	}
}

// tell answers with the member's assignment, and renews its session. The rebalance timeout runs while it holds more.
func (h *handlers) tell(c *caller, view *catalog.State, m *catalog.KafkaMember, wanted []string, a *kmsg.ConsumerGroupHeartbeatResponse) {
	h.fenced.noteAssignment(c, view)
	assigned := m.Assigned(wanted)
	a.MemberEpoch = m.Generation
	a.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{}
	for _, topic := range slices.Sorted(maps.Keys(assigned)) {
		a.Assignment.Topics = append(a.Assignment.Topics, kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: topicID(topic), Partitions: assigned[topic]})
	}
	h.config.NoteHeartbeat(c.refTo(m), assigned.Count() < m.Held.Count())
}

// leaveOrPause needs no permission, as a classic member's leave needs none.
func (c *caller) leaveOrPause(epoch int32) error {
	_, m, err := c.findNow()
	switch {
	case err != nil:
		return err
	case epoch == leaveEpoch || m.InstanceID == "":
		return c.leave(m)
	}
	return c.change(catalog.KafkaMemberChange{Pause: &catalog.KafkaGeneration{ID: m.ID, Generation: m.Generation}})
}
